package recorded

import (
	"go/version"
	"runtime"
	"strings"
)

// Same reports whether an answer is the recorded one. The details of an error in JSON are the words of package encoding/json, which
// Go 1.27 has changed, so they count only under the Go of the recording.
func Same(got, want string) bool {
	const invalid = "invalid JSON: "
	if version.Compare(runtime.Version(), "go1.27") >= 0 {
		if code, _, ok := strings.Cut(want, invalid); ok {
			return strings.HasPrefix(got, code+invalid)
		}
	}
	return got == want
}
