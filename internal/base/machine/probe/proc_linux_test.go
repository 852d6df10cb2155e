package probe

import "testing"

func TestParseMachine(t *testing.T) {
	before, err := parseMachine("cpu  1 2 4 8 16 32 64 128 256 512\ncpu0 0 0 0 0 0 0 0 0 0 0\n")
	if want := (Times{All: 255 * tick, Busy: 231 * tick, Stolen: 128 * tick}); err != nil || before != want {
		t.Errorf("%+v, %v; want %+v", before, err, want)
	}
	after, _ := parseMachine("cpu  51 2 4 148 16 32 64 138\n")
	if got := after.StolenSince(before); got != 5 {
		t.Errorf("the host took %v %%", got)
	}
	if got := before.StolenSince(before); got != 0 {
		t.Errorf("in no time, the host took %v %%", got)
	}
	for _, bad := range []string{"", "cpu 1 2 3 4 5 6 7", "cpu 1 2 3 4 5 6 7 x"} {
		if _, err := parseMachine(bad); err == nil {
			t.Errorf("no error for %q", bad)
		}
	}
}
