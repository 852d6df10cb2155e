package config

import (
	"strings"
	"testing"
	"time"
)

// user is a struct of another package, as far as Fill knows.
type user struct {
	Limit   int           `option:"max_payload"` // int32 in the configuration
	Pending int64         `option:"max_pending"`
	Policy  string        `option:"write_timeout"`
	Grace   time.Duration `option:"lame_duck_grace_period"`
	Timeout time.Duration `option:"authorization.timeout"`
	Other   int
}

func TestFill(t *testing.T) {
	o := mustParse(t, "max_payload: 5\nwrite_timeout: retry\n")
	if err := o.Complete(); err != nil {
		t.Fatal(err)
	}
	u := user{Timeout: 1, Other: 2, Pending: 3}
	o.Fill(&u)
	if want := (user{5, 64 << 20, "retry", 10 * time.Second, 1, 2}); u != want {
		t.Errorf("%+v, want %+v", u, want)
	}
	u = user{Limit: 6, Grace: time.Second}
	o.FillZero(&u)
	if want := (user{6, 64 << 20, "retry", time.Second, 0, 0}); u != want {
		t.Errorf("%+v, want %+v", u, want)
	}
}

func TestFillRefusesWrongTags(t *testing.T) {
	check := func(target any, want string) {
		t.Helper()
		defer func() {
			if text, _ := recover().(string); !strings.Contains(text, want) {
				t.Errorf("%q, want %q", text, want)
			}
		}()
		Defaults().Fill(target)
	}
	check(&struct {
		A int `option:"no_such"`
	}{}, `the option "no_such", which does not exist`)
	check(&struct {
		A int `option:"host"`
	}{}, "an option of type string cannot be a int")
}

func TestCheckLimits(t *testing.T) {
	check := func(u user, want string) {
		t.Helper()
		got := ""
		if err := CheckLimits(&u); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%+v: %q, want %q", u, got, want)
		}
	}
	check(user{Limit: 5, Pending: 5, Grace: time.Hour}, "") // without the duration there is nothing to compare
	check(user{Limit: 6, Pending: 5}, "max_payload (6) cannot be higher than max_pending (5)")
	for _, l := range limits {
		for _, path := range []string{l.path, l.bound} {
			if _, ok := rowOf(t, path).Get(Defaults()); !ok {
				t.Errorf("%s has no value to compare", path)
			}
		}
	}
}

func rowOf(t *testing.T, path string) *Option {
	t.Helper()
	for _, row := range Table() {
		if row.Path == path {
			return &row
		}
	}
	t.Fatalf("no option %s", path)
	return nil
}
