package invariant

import "testing"

func panics(f func()) (did bool) {
	defer func() { did = recover() != nil }()
	f()
	return false
}

func TestTransitions(t *testing.T) {
	table, state := Transitions[string]{"open": {"closed"}}, "open"
	table.Enter(&state, "closed")
	if state != "closed" {
		t.Fatalf("the state is %s", state)
	}
	if got := panics(func() { table.Enter(&state, "open") }); got != Enabled {
		t.Errorf("a transition outside the table: panic %v, want %v", got, Enabled)
	}
}

func TestOwner(t *testing.T) {
	want := func(misuse string, got bool) {
		t.Helper()
		if got != Enabled {
			t.Errorf("%s: panic %v, want %v", misuse, got, Enabled)
		}
	}
	var o Owner
	want("use without an owner", panics(o.Check))
	o.Acquire()
	o.Check()
	want("a second owner", panics(o.Acquire))
	o.Release()
	want("use after the release", panics(o.Check))
	want("a second release", panics(o.Release))
}
