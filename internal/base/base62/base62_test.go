package base62

import "testing"

func TestAppendAndParse(t *testing.T) {
	f := func(n int, value uint64, want string) {
		t.Helper()
		if got := Append([]byte("x"), n, value); string(got) != "x"+want {
			t.Errorf("Append(%d, %d) = %q, want %q", n, value, got, "x"+want)
		}
		if got, ok := Parse([]byte(want)); !ok || got != value {
			t.Errorf("Parse(%q) = %d, %v, want %d", want, got, ok, value)
		}
	}
	f(0, 0, "")
	f(3, 10, "A00")
	f(2, 62+36, "a1")
	f(DigitsMax, 839299365868340223, "zzzzzzzzzz")
	if _, ok := Parse([]byte("a.b")); ok {
		t.Error("a dot counts as a digit")
	}
}

func TestRandomUsesOnlyItsSource(t *testing.T) {
	next := uint64(0)
	got := Random(IDLength, func() uint64 { next++; return next })
	if want := "1000000000" + "2000000000" + "30"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
