package backups

import (
	"encoding/json"
	"strings"

	"peregrine/jetstream/api"
)

// A renaming turns the copy of a key-value or object store into a bucket with another name. Clients derive the subjects of a bucket
// from its name, and the metadata of an object names its bucket. The zero value changes nothing.
type renaming struct {
	prefix   string // of the subjects
	from, to string // from is empty for a mirror, whose subjects have the name of some origin
}

const (
	keysPrefix    = "$KV."
	objectsPrefix = "$O."
)

// bucketOf returns the prefix of the subjects and the name of the bucket, or empty texts for another stream.
func bucketOf(stream string) (prefix, bucket string) {
	if bucket, ok := strings.CutPrefix(stream, "KV_"); ok && bucket != "" {
		return keysPrefix, bucket
	}
	if bucket, ok := strings.CutPrefix(stream, "OBJ_"); ok && bucket != "" {
		return objectsPrefix, bucket
	}
	return "", ""
}

// renamingOf returns the zero value unless a stream and its copy are buckets of one kind.
func renamingOf(original *api.StreamConfig, as string) renaming {
	prefix, from := bucketOf(original.Name)
	newPrefix, to := bucketOf(as)
	if prefix == "" || prefix != newPrefix {
		return renaming{}
	}
	if original.Mirror != nil {
		from = ""
	}
	return renaming{prefix, from, to}
}

// adapt adds the bucket's changes to those of the configuration. A longer name must not push messages over max_bytes.
func (r renaming) adapt(changes map[string]any, s *source) {
	growth := max(len(r.to)-len(r.from), 0)
	switch r.prefix {
	case "":
		return
	case keysPrefix:
		changes["subjects"] = []string{r.prefix + r.to + ".>"}
	case objectsPrefix:
		changes["subjects"] = []string{r.prefix + r.to + ".C.>", r.prefix + r.to + ".M.>"}
		growth *= 3 // in the subject, the metadata and a link
	}
	if limit, needed := s.config.MaxBytes, int64(s.Bytes+uint64(growth)*s.Msgs); limit > 0 && needed > limit {
		changes["max_bytes"] = needed
	}
}

// subject also takes a filter.
func (r renaming) subject(subject string) string {
	rest, inBucket := strings.CutPrefix(subject, r.prefix)
	bucket, key, hasKey := strings.Cut(rest, ".")
	if r.prefix == "" || !inBucket || !hasKey || (r.from != "" && bucket != r.from) {
		return subject
	}
	return r.prefix + r.to + "." + key
}

func (r renaming) consumer(c *api.ConsumerConfig) {
	c.FilterSubject = r.subject(c.FilterSubject)
	for i, filter := range c.FilterSubjects {
		c.FilterSubjects[i] = r.subject(filter)
	}
}

func (r renaming) message(m *api.StoredMsg) {
	m.Subject = r.subject(m.Subject)
	if r.prefix == objectsPrefix && strings.HasPrefix(m.Subject, r.prefix+r.to+".M.") {
		m.Data = r.objectInfo(m.Data)
	}
}

// objectInfo renames the bucket of an object, and that of a link within the bucket. A client would otherwise delete and update
// the objects of the original.
func (r renaming) objectInfo(text []byte) []byte {
	var info struct {
		Bucket  string
		Options json.RawMessage
	}
	if json.Unmarshal(text, &info) != nil {
		return text
	}
	changes := map[string]any{"bucket": r.to}
	var options struct{ Link json.RawMessage }
	var link struct{ Bucket string }
	if json.Unmarshal(info.Options, &options) == nil && json.Unmarshal(options.Link, &link) == nil && link.Bucket == info.Bucket {
		renamed, _ := changed(options.Link, map[string]any{"bucket": r.to}) // all three texts have just been parsed
		changes["options"], _ = changed(info.Options, map[string]any{"link": renamed})
	}
	text, _ = changed(text, changes)
	return text
}
