package endpoint

import (
	"slices"
	"testing"
)

// Without the flag, a list makes all its consumers count in one task, and publishes wait for that.
func TestOnlyTheConsumerListCountsFirst(t *testing.T) {
	var names []string
	for _, e := range Accounts {
		if e.Kind.Counts {
			names = append(names, e.Name)
		}
	}
	if want := []string{"CONSUMER.LIST"}; !slices.Equal(names, want) {
		t.Errorf("%q count first, want %q", names, want)
	}
}
