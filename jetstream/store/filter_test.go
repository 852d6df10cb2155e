package store

import "testing"

// A client can publish to a subject with wildcards. They are ordinary tokens then.
func TestFilterTakesWildcardsOfASubjectLiterally(t *testing.T) {
	few := NewFilter("a.*", "b.*.c")
	many := NewFilter("a.*", "b.*.c", "x.*", "y.*", "z.*")
	for subject, want := range map[string]bool{"a.>": true, "a.*": true, "b.>.c": true, "b.>": false, "*.a": false, ">": false} {
		if few.Matches(subject) != want || many.Matches(subject) != want {
			t.Errorf("%s: few patterns match: %t, many: %t", subject, few.Matches(subject), many.Matches(subject))
		}
	}
}
