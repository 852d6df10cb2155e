package jetstream

import (
	"bytes"
	"strings"

	"peregrine/jetstream/api"
)

// The system account has no streams. Its API is for operators: they can purge the streams of
// an account, also of one that is gone.

// Administer serves the API of the system account.
func (js *JetStream) Administer(place Place, ready func(error)) {
	js.controller.do(func() {
		if js.system != nil && js.system.place == place {
			ready(nil)
			return
		}
		if js.system != nil {
			js.system.api()
		}
		a := &Account{js: js, place: place, name: place.Name()}
		leave, err := place.Join(apiPrefix+">", operatorReceiver{a})
		if err == nil {
			a.api, js.system = leave, a
		}
		ready(err)
	})
}

// operatorReceiver takes requests to the API in the system account.
type operatorReceiver struct{ acc *Account }

var (
	purgeAccount = &endpoint{
		name: "ACCOUNT.PURGE", answer: "account_purge_response",
		empty: func(r api.Response) any { return &api.AccountPurgeResponse{Response: r} },
	}
	// systemCalls stands for all requests that need streams.
	systemCalls = &endpoint{answer: "system_response", empty: func(r api.Response) any { return &r }}
)

// clusterCalls are for clusters: a server on its own does not answer them.
var clusterCalls = []string{"META.LEADER.STEPDOWN", "META.RESCUE", "SERVER.REMOVE", "SERVER.EVACUATE", "ACCOUNT."}

// Take implements Receiver.
func (r operatorReceiver) Take(in *Incoming) Verdict {
	if in.Trial {
		return Taken
	}
	rest := string(in.Subject[len(apiPrefix):])
	c := &call{js: r.acc.js, acc: r.acc, endpoint: systemCalls, loop: in.Loop, subject: string(in.Subject), reply: bytes.Clone(in.Reply), body: bytes.Clone(in.Payload)}
	if in.Client != nil {
		c.client = in.Client.Describe()
	}
	name, purges := strings.CutPrefix(rest, purgeAccount.name+".")
	switch {
	case purges:
		c.endpoint, c.args = purgeAccount, []string{name}
		c.js.controller.do(c.purge)
		return Taken
	case rest == "INFO":
		c.endpoint = endpoints[rest]
	default:
		for _, prefix := range clusterCalls {
			if strings.HasPrefix(rest, prefix) {
				return Taken
			}
		}
	}
	c.fail(api.ErrNotEnabledForAccount.Err())
	return Taken
}

// purge deletes all streams of an account. It answers when they are gone and count for no limit any more.
func (c *call) purge() {
	js, name := c.js, c.args[0]
	if strings.ContainsAny(name, `\/`) {
		c.fail(api.ErrStreamGeneral.With("account name can not contain path separators"))
		return
	}
	a := js.account(name)
	js.reportPurge(name, a)
	left := 1 // deletions under way, and this function; the controller owns it
	done := func() {
		if left--; left == 0 {
			c.answer(&api.AccountPurgeResponse{Response: c.response(), Initiated: true})
		}
	}
	deleteFound := func(f *foundStream) {
		left++
		f.delete(func() { js.controller.do(done) })
	}
	if a != nil {
		for _, s := range a.every() {
			if a.changing[s.name] == nil {
				left++
				s.delete(done)
			}
		}
		for _, f := range a.offline {
			a.unpark(f)
			deleteFound(f)
		}
	}
	for _, f := range js.found[name] {
		js.forgive(f.id)
		deleteFound(f)
	}
	delete(js.found, name)
	done()
}
