package httpapi

import (
	"cmp"
	"errors"
	"math"
	"net/http"
	"strconv"
	"strings"

	"peregrine/codec"
)

// A bucket is a stream, and a key is a subject in it.
const (
	bucketStream  = "KV_"
	bucketSubject = "$KV."

	operationHeader = "KV-Operation"
	duplicateHeader = "X-Nats-Duplicate" // marks the response to a retry
	revisionHeader  = "X-Nats-Kv-Revision"
	expectedHeader  = "Nats-Expected-Last-Subject-Sequence"
	operationPut    = "put"
)

// operationOf returns "put", "del" or "purge" for a message of a bucket.
func operationOf(header []byte) string {
	switch operation, marker := string(codec.HeaderGet(header, operationHeader)), string(codec.HeaderGet(header, "Nats-Marker-Reason")); {
	case operation == "DEL", operation == "" && marker == "Remove":
		return "del"
	case operation == "PURGE", marker != "":
		return "purge"
	}
	return operationPut
}

// key is one key of a bucket.
type key struct{ stream, subject string }

func parseKey(path string) (key, error) {
	bucket, name, _ := strings.Cut(path, "/")
	return key{bucketStream + bucket, bucketSubject + bucket + "." + name}, cmp.Or(checkBucket(bucket), checkKey(name))
}

// entry is a message of a key.
type entry struct {
	Revision uint64 `json:"seq"` // 0: there is none
	Header   []byte `json:"hdrs"`
	Data     []byte `json:"data"`
}

func (e *entry) exists() bool { return e.Revision != 0 && operationOf(e.Header) == operationPut }

func (e *entry) tag() tag { return tagOf(e.Revision, e.Header, e.Data) }

// load reads a key with the requests of a NATS client, so the same permissions apply.
func (x *exchange) load(k key) (e entry, err error) {
	m, err := x.ask(message{subject: "$JS.API.DIRECT.GET." + k.stream + "." + k.subject}, answerTimeout)
	if errors.Is(err, errNoResponders) { // the bucket is missing, or allows no direct gets
		return x.loadFromLeader(k)
	} else if err != nil {
		return e, err
	}
	e.Revision, _ = strconv.ParseUint(string(codec.HeaderGet(m.header, "Nats-Sequence")), 10, 64)
	switch f := statusIn(m); {
	case e.Revision != 0:
		e.Header, e.Data = m.header, m.data
	case f == nil:
		return e, errBadAnswer
	case f.busy:
		return e, f
	case f.Code != http.StatusNotFound:
		return e, failf(http.StatusServiceUnavailable, "the bucket cannot be read: %s", f.Description)
	}
	return e, nil
}

// loadFromLeader reads a key with STREAM.MSG.GET.
func (x *exchange) loadFromLeader(k key) (entry, error) {
	request := map[string]string{"last_by_subj": k.subject}
	var v struct {
		Message entry `json:"message"`
	}
	m, err := x.ask(message{subject: "$JS.API.STREAM.MSG.GET." + k.stream, data: encode(request)}, answerTimeout)
	if err = decodeAnswer(m, err, &v); hasCode(err, codeNoMessage) {
		return entry{}, nil
	}
	return v.Message, err
}

func (x *exchange) getKey(path string) error {
	k, err := parseKey(path)
	if err != nil {
		return err
	}
	e, err := x.loadKey(k)
	if err != nil {
		return err
	} else if !e.exists() {
		return failf(http.StatusNotFound, "key not found")
	}
	version := e.tag()
	x.setTag(version)
	match, unless := x.condition("If-Match"), x.condition("If-None-Match")
	switch {
	case match != "" && !lists(match, version):
		return errCondition
	case lists(unless, version):
		x.status(http.StatusNotModified)
	default:
		addHeaders(x.w.Header(), e.Header)
		x.respond(http.StatusOK, typeBytes, e.Data)
	}
	return nil
}

func (x *exchange) putKey(path string) error {
	k, err := parseKey(path)
	if err != nil {
		return err
	}
	m, err := x.readMessage()
	if err != nil {
		return err
	}
	return x.change(k, m)
}

func (x *exchange) deleteKey(path string) error {
	k, err := parseKey(path)
	if err != nil {
		return err
	}
	header, err := messageHeader(x.r, x.settings.PassHeaders)
	if err != nil {
		return err
	}
	return x.change(k, message{header: codec.AppendHeaderSet(nil, header, operationHeader, "DEL")})
}

var errCondition = failf(http.StatusPreconditionFailed, "the key has another revision than the request expects")

// change stores a message for a key if the conditions of the request hold.
func (x *exchange) change(k key, m message) error {
	m.subject = k.subject
	x.identify(&m)
	match, unless := x.condition("If-Match"), x.condition("If-None-Match")
	if unless == noTags { // this condition always holds
		unless = ""
	}
	expected, isTag := parseTag(match)
	var revision uint64
	var err error
	switch {
	case match == "" && unless == "":
		revision, err = x.store(k, m)
	case match == "" && unless == "*":
		if revision, err = x.storeAfter(k, m, 0); errors.Is(err, errCondition) { // the key may be deleted
			revision, err = x.storeIf(k, m, false)
		}
	case match == "*" && unless == "":
		revision, err = x.storeIf(k, m, true)
	case isTag && unless == "" && expected.revision == 0:
		err = errCondition
	case isTag && unless == "":
		if err = x.checkDigest(k, expected); err == nil {
			revision, err = x.storeAfter(k, m, expected.revision)
		}
	default:
		err = failf(http.StatusBadRequest,
			`a change takes one condition: If-Match with one entity tag or revision, or with *, or If-None-Match: *`)
	}
	if err != nil {
		return err
	}
	x.setTag(tagOf(revision, m.header, m.data))
	x.status(http.StatusNoContent)
	return nil
}

// checkDigest returns errCondition if the key has the expected revision with another value, because the bucket was recreated.
// The stream itself checks the revision, which is all that counts for a client that may only write.
func (x *exchange) checkDigest(k key, expected tag) error {
	if expected.digest == "" {
		return nil
	}
	e, err := x.load(k)
	if err == nil && e.Revision < expected.revision { // a follower may lag
		e, err = x.loadFromLeader(k)
	}
	switch {
	case err != nil && failureOf(err).Code != http.StatusForbidden:
		return err
	case err == nil && e.Revision == expected.revision && !expected.matches(e.tag()):
		return errCondition
	}
	return nil
}

// racesMax is how often storeIf reads a key that others change meanwhile.
const racesMax = 8

// storeIf stores m if the key exists, or if it does not.
func (x *exchange) storeIf(k key, m message, exists bool) (uint64, error) {
	for range racesMax {
		e, err := x.load(k)
		if (err != nil && failureOf(err).Code != http.StatusForbidden) || (err != nil && exists) {
			return 0, err
		}
		if err != nil || e.exists() != exists { // a client that may only write cannot create a deleted key again
			break
		}
		if revision, err := x.storeAfter(k, m, e.Revision); !errors.Is(err, errCondition) {
			return revision, err
		}
	}
	if len(codec.HeaderGet(m.header, msgID)) > 0 { // an earlier attempt may be the reason; no key has this revision
		return x.storeAfter(k, m, math.MaxInt64)
	}
	return 0, errCondition
}

// storeAfter stores m if the last message of the key has that revision; 0 stands for no message.
func (x *exchange) storeAfter(k key, m message, expected uint64) (uint64, error) {
	m.header = codec.AppendHeaderSet(nil, m.header, expectedHeader, strconv.FormatUint(expected, 10))
	revision, err := x.store(k, m)
	if hasCode(err, codeWrongSequence) || hasCode(err, codeWrongSequence2) {
		err = errCondition
	}
	return revision, err
}

func (x *exchange) store(k key, m message) (revision uint64, err error) {
	answer, err := x.ask(m, answerTimeout)
	if errors.Is(err, errNoResponders) || errors.Is(err, errTimeout) {
		s, failed := x.stateOf(k.stream)
		if hasCode(failed, codeNoStream) {
			return 0, failed
		} else if origin := s.Config.Mirror; origin != nil {
			return 0, failf(http.StatusBadRequest, "the bucket is a mirror of the stream %s: write to that bucket", origin.Name)
		}
	}
	var ack struct {
		Sequence  uint64 `json:"seq"`
		Duplicate bool   `json:"duplicate"`
	}
	if err = decodeAnswer(answer, err, &ack); err == nil && ack.Sequence == 0 {
		err = errBadAnswer
	}
	if err == nil && ack.Duplicate {
		x.w.Header().Set(duplicateHeader, "true")
	}
	return ack.Sequence, err
}
