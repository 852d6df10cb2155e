package transform

import "testing"

func TestAccountHashes(t *testing.T) {
	a := Accounts{Own: "EXP", Exporter: "IMP"}
	const own = "6bnb23H0"
	for _, c := range []struct{ in, want string }{
		{"foo.*", "foo.*"}, {"{{account-hash()}}", own}, {"a.{{account-hash()}}.>", "a." + own + ".>"},
		{"a.{{ Account-Hash ( ) }}", "a." + own}, {"{{account-hash()}}.{{wildcard(1)}}", own + ".{{wildcard(1)}}"},
		{"x{{account-hash()}}", "x{{account-hash()}}"}, {"{{ACCOUNT-HASH()}}", "{{ACCOUNT-HASH()}}"},
		{"{{account-hash(1)}}", "invalid mapping destination: too many arguments passed to the function in {{account-hash(1)}}"},
		{"{{account-hash-leaf-remote()}}",
			"invalid mapping destination: function is not available in this context in {{account-hash-leaf-remote()}}"},
	} {
		got, err := a.Fill(c.in)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s became %s, want %s", c.in, got, c.want)
		}
	}
	if got, _ := a.Fill("{{account-hash-import()}}"); len(got) != len(own) || got == own {
		t.Errorf("the exporter's hash is %s", got)
	}
}
