package httpapi

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// tag identifies a version of a key. Its text is the revision, a hyphen and the digest. A recreated bucket reuses revisions, so the
// digest tells their values apart. Unlike the stream's creation time, it costs no request and no permission.
type tag struct {
	revision uint64
	digest   string // of the operation and the value; "" in a condition that names only a revision
}

func tagOf(revision uint64, header, value []byte) tag {
	sum := xxhash.Sum64(value) ^ xxhash.Sum64String(operationOf(header))
	return tag{revision, strconv.FormatUint(sum, 36)}
}

// parseTag reads an entity tag. It also takes a weak tag, which a compressing proxy makes, and one without quotes.
func parseTag(text string) (t tag, ok bool) {
	revision, digest, _ := strings.Cut(strings.Trim(strings.TrimPrefix(text, "W/"), `"`), "-")
	n, err := strconv.ParseUint(revision, 10, 64)
	return tag{n, digest}, err == nil
}

// matches reports whether the tag of a condition names a version.
func (t tag) matches(version tag) bool {
	return t.revision == version.revision && (t.digest == "" || t.digest == version.digest)
}

func (x *exchange) setTag(t tag) {
	revision := strconv.FormatUint(t.revision, 10)
	x.w.Header()["ETag"] = []string{`"` + revision + "-" + t.digest + `"`}
	x.w.Header().Set(revisionHeader, revision)
}

// noTags is a list of entity tags that matches nothing.
const noTags = ","

// condition returns all lines of a conditional header as one list. A header without a value gives noTags.
func (x *exchange) condition(name string) string {
	lines := x.r.Header[name]
	if lines == nil {
		return ""
	}
	return cmp.Or(strings.Join(lines, ","), noTags)
}

// lists reports whether a list of entity tags names a version, or is "*".
func lists(tags string, version tag) bool {
	for text := range strings.SplitSeq(tags, ",") {
		if listed, ok := parseTag(strings.TrimSpace(text)); ok && listed.matches(version) {
			return true
		}
	}
	return tags == "*"
}
