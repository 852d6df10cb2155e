package hosting

import (
	"testing"

	"peregrine/conformance/harness"
)

// TestUnservedStreams shows that the log names an account whose streams are out of reach, and that
// the streams are back with the account.
func TestUnservedStreams(t *testing.T) {
	t.Parallel()
	const js = `jetstream { ` + room + `, store_dir: "$DIR/data" }` + "\n"
	account := func(name, keys string) string {
		return js + "accounts { " + name + " { " + keys + " users: [{user: a, password: x}] } }"
	}
	p := newPlayer(t, harness.Peregrine)
	p.start(js)
	p.make("", "STREAM.CREATE.S", stream)
	p.stop()
	p.start(account("OLD", "jetstream: enabled,"))
	p.server.Await(`\[WRN\] JetStream account '\$G' has streams that are not served`)
	p.make("a", "STREAM.CREATE.S", stream)
	p.reload(account("OLD", ""))
	p.server.Await(`\[WRN\] JetStream account 'OLD' has streams that are not served`)
	p.stop()
	p.start(account("NEW", "jetstream: enabled,"))
	p.server.Await(`\[WRN\] JetStream account 'OLD' has streams that are not served`)
	p.stop()
	p.start(account("OLD", "jetstream: enabled,"))
	p.make("a", "STREAM.INFO.S", "")
	if n := p.server.Log.Count(`'OLD' has streams`); n > 0 {
		t.Error("a warning about streams that are served")
	}
}

// TestPartOfTheAPIImported compares who answers in accounts without JetStream that import a part of
// another account's API.
func TestPartOfTheAPIImported(t *testing.T) {
	t.Parallel()
	compare(t, []example{{"imports", func(p *player) {
		p.start(plain + `
accounts {
  A { jetstream: on, users: [{user: a, password: x}], exports: [{service: "$JS.API.>"}] }
  B { users: [{user: b, password: x}], imports: [{service: {account: A, subject: "$JS.API.INFO"}}] }
  C { users: [{user: c, password: x}], imports: [{service: {account: A, subject: "$JS.API.*"}}] }
  D { users: [{user: d, password: x}] }
  E { users: [{user: e, password: x}], imports: [{service: {account: A, subject: "$JS.API.INFO"}, to: "other.INFO"}] }
  F { users: [{user: f, password: x}], imports: [{service: {account: A, subject: "$JS.API.CONSUMER.MSG.NEXT.S.C"}}] }
}`)
		for _, user := range []string{"b", "c", "d", "e", "f"} {
			for _, endpoint := range []string{"INFO", "CONSUMER.INFO.S.C", "STREAM.NAMES"} {
				p.api(user, endpoint, "")
			}
		}
	}}})
}
