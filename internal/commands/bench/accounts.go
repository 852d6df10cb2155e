package bench

import (
	"errors"
	"os"
	"strconv"
)

// accountsConfig connects three accounts by two imports: a message that the
// asker publishes in C goes through B to the server in A. Both users have
// permissions.
const accountsConfig = `
accounts {
  A {
    users: [
      {user: server, password: bench, permissions: {subscribe: ["bench.>"], publish: {deny: ">"}}}
    ]
    exports: [ {service: "bench.>"} ]
  }
  B {
    imports: [ {service: {account: A, subject: "bench.>"}, to: "mid.>"} ]
    exports: [ {service: "mid.>"} ]
  }
  C {
    users: [ {user: asker, password: bench, permissions: {publish: ["ask.>"], subscribe: ["_INBOX.>"]}} ]
    imports: [ {service: {account: B, subject: "mid.>"}, to: "ask.>"} ]
  }
}
`

// writeConfig writes text to a new file. On an error no file is left.
func writeConfig(text string) (path string, err error) {
	f, err := os.CreateTemp("", "bench-*.conf")
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Close()); err != nil {
		os.Remove(f.Name())
		return "", err
	}
	return f.Name(), nil
}

var accounts = []*Scenario{
	{Name: "imports-128", Title: "1 → 1 through two imports, 128 B", Main: "msgs_per_s", Group: "accounts", Config: accountsConfig,
		Doc: "One publisher, one subscriber two accounts further, both with permissions; each message gets a header that says who asks.",
		run: oneToOne{publisher: "asker", subscriber: "server", subject: "ask.00"}.run},
}

const accountsPayload = 128

// oneToOne is a saturating load between two users.
type oneToOne struct {
	publisher, subscriber, subject string
}

func (o oneToOne) run(r *run) error {
	const listened = "bench.00"
	delivery := len("MSG  1 ") + len(listened) + len(strconv.Itoa(accountsPayload)) + 4 + accountsPayload
	f := r.newFlow(r.Window / delivery)
	sub, err := r.dialAs(login{user: o.subscriber, pass: "bench"})
	if err != nil {
		return err
	}
	in := &frames{order: orderExactly, next: make([]uint64, 1), done: f}
	if err := r.listen(sub, []byte("SUB "+listened+" 1\r\n"), in); err != nil {
		return err
	}
	pub, err := r.dialAs(login{user: o.publisher, pass: "bench"})
	if err != nil {
		return err
	}
	pub.writer = true
	if err := r.watch(pub, &frames{}); err != nil {
		return err
	}
	// The header contains the round trip time. If that had another number of
	// digits, the length of the header would change, but the reader expects a
	// fixed length.
	p := &publisher{r: r, c: pub, flow: f, copies: 1, mute: true,
		block: newBlock(o.subject, "", accountsPayload, blockBytes, max(1, r.Window/delivery/4))}
	r.write(p.publish)
	return r.measureRate(f, delivery)
}
