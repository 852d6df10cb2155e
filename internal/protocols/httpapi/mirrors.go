package httpapi

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// A mirror of a bucket stores the subjects of its origin, so its keys are found under the origin's name.

// subjectPrefix returns the beginning of the subjects in the stream of a bucket.
func (s *streamState) subjectPrefix(stream string) string {
	if m := s.Config.Mirror; m != nil && len(m.Transforms) == 0 {
		stream = m.Name
	}
	return subjectPrefix(stream)
}

func subjectPrefix(stream string) string {
	return bucketSubject + strings.TrimPrefix(stream, bucketStream) + "."
}

// mirrorConfig is the part of a stream's configuration that names its origin.
type mirrorConfig struct {
	Name       string            `json:"name"`
	Transforms []json.RawMessage `json:"subject_transforms"`
}

// knownPrefix is the subject prefix of the bucket in which a caller last missed a key.
type knownPrefix struct {
	stream, prefix string
	until          time.Time
}

const (
	// prefixLifetime spares a series of misses the request for the stream's state.
	prefixLifetime = time.Second
	// deniedLifetime keeps the refusals of that request out of the log.
	deniedLifetime = time.Hour
)

// loadKey reads a key of a bucket or of a mirror. Only a miss costs further requests.
func (x *exchange) loadKey(k key) (entry, error) {
	e, err := x.load(k)
	if err != nil || e.Revision != 0 {
		return e, err
	}
	own := subjectPrefix(k.stream)
	prefix, err := x.storedPrefix(k.stream)
	if err != nil || prefix == own {
		return e, err
	}
	return x.load(key{k.stream, prefix + strings.TrimPrefix(k.subject, own)})
}

// storedPrefix asks a bucket for the beginning of its subjects. A user who may not ask gets the bucket's own prefix.
func (x *exchange) storedPrefix(stream string) (string, error) {
	now := time.Now()
	if known := x.caller.bucket.Load(); known != nil && known.stream == stream && now.Before(known.until) {
		return known.prefix, nil
	}
	lifetime := prefixLifetime
	s, err := x.stateOf(stream)
	if err != nil {
		if failureOf(err).Code != http.StatusForbidden {
			return "", err
		}
		lifetime = deniedLifetime
	}
	prefix := s.subjectPrefix(stream)
	x.caller.bucket.Store(&knownPrefix{stream, prefix, now.Add(lifetime)})
	return prefix, nil
}

func (x *exchange) stateOf(stream string) (s streamState, err error) {
	info, err := x.ask(message{subject: streamInfo + stream}, answerTimeout)
	err = decodeAnswer(info, err, &s)
	return s, err
}
