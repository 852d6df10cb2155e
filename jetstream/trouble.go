package jetstream

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
)

// trouble is the problem of a stream or consumer that cannot be served
// normally.
type trouble struct {
	account, stream string
	consumer        string // "" for a stream
	lost            bool   // it could not be opened
	text            string
}

// name returns the name that users know.
func (t *trouble) name() string {
	if t.consumer != "" {
		return fmt.Sprintf("consumer %q of stream %q in account %q", t.consumer, t.stream, t.account)
	}
	return fmt.Sprintf("stream %q in account %q", t.stream, t.account)
}

// of reports whether the problem concerns the given account, stream or consumer. Empty names
// match all.
func (t *trouble) of(account, stream, consumer string) bool {
	return (account == "" || t.account == account) && (stream == "" || t.stream == stream) && (consumer == "" || t.consumer == consumer)
}

// identify returns a trouble with the names of an asset.
func (js *JetStream) identify(id engine.ID) (t trouble) {
	meta, stream := js.engine.Meta(id)
	if stream != 0 {
		t.consumer = lostName(id)
		if m, _, err := readConsumerMeta(meta); err == nil {
			t.consumer = m.Config.Name
		}
		meta, _ = js.engine.Meta(stream)
	}
	if m, _, err := readStreamMeta(meta); err == nil {
		t.account, t.stream = m.Account, m.Config.Name
	}
	return t
}

// title is how health checks name the asset, as nats-server does.
func (t *trouble) title() string {
	if t.consumer != "" {
		return fmt.Sprintf("consumer '%s > %s > %s'", t.account, t.stream, t.consumer)
	}
	return fmt.Sprintf("stream '%s > %s'", t.account, t.stream)
}

// complain logs that an asset is not served as it should be, and has Troubles tell it.
func (js *JetStream) complain(id engine.ID, what string, err error) {
	t := js.identify(id)
	t.text = fmt.Sprintf("JetStream %s write error: %v", t.title(), err)
	js.note(id, t, what, err)
}

// lose is complain for what could not be opened.
func (js *JetStream) lose(id engine.ID, err error) {
	t := js.identify(id)
	t.lost = true
	t.text = fmt.Sprintf("JetStream %s could not be recovered", t.title())
	js.note(id, t, "cannot be opened, its files stay as they are", err)
}

func (js *JetStream) note(id engine.ID, t trouble, what string, err error) {
	js.mu.Lock()
	js.troubles[id] = t
	js.mu.Unlock()
	js.log.Errorf("JetStream %s %s: %v (files of %016x)", t.name(), what, err, uint64(id))
}

// forgive removes the problem of a deleted asset.
func (js *JetStream) forgive(id engine.ID) {
	js.mu.Lock()
	delete(js.troubles, id)
	js.mu.Unlock()
}

// tell logs the problems that were found while opening the data directory.
func (js *JetStream) tell(r *engine.Report) {
	for id, err := range r.Broken {
		if _, stream := js.engine.Meta(id); stream == 0 || r.Broken[stream] == nil { // else the stream tells enough
			js.lose(id, err)
		}
	}
	for _, id := range r.Lacking {
		t := js.identify(id)
		js.log.Warnf("JetStream %s may lack its newest messages: the log is damaged", t.name())
	}
	for _, name := range r.Quarantined {
		js.log.Warnf("JetStream moved %s, which belongs to no stream, to quarantine", name)
	}
}

func (js *JetStream) damaged(d engine.Damage) {
	what := "the log or the catalog"
	if d.ID != 0 {
		t := js.identify(d.ID)
		what = t.name()
	}
	js.log.Errorf("JetStream found damage on disk in %s: %v", what, errors.Join(d.Errors...))
}

// failed records that an asset accepts no more changes. If both st and c are nil,
// nothing can be stored any more.
func (js *JetStream) failed(st *engine.StreamAsset, c *engine.ConsumerAsset, err error) {
	switch {
	case c != nil:
		js.complain(c.ID(), "stopped", err)
	case st != nil:
		js.complain(st.ID(), "stopped", err)
	default:
		text := "JetStream stores nothing any more: " + err.Error()
		if js.broken.Swap(&text) == nil { // each shard reports it, but one line is enough
			js.log.Errorf("%s", text)
		}
	}
}

// changing are the endpoints that change something. Their answers wait until the change is
// on disk.
var changing = map[string]bool{
	"STREAM.CREATE": true, "STREAM.UPDATE": true, "STREAM.DELETE": true, "STREAM.RESTORE": true,
	"STREAM.PURGE": true, "STREAM.MSG.DELETE": true,
	"CONSUMER.CREATE": true, "CONSUMER.DURABLE.CREATE": true, "CONSUMER.DELETE": true,
	"CONSUMER.PAUSE": true, "CONSUMER.RESET": true,
}

// refuses returns an error if a request cannot be served because nothing can be
// stored any more.
func (js *JetStream) refuses(e *endpoint) *api.Error {
	if broken := js.broken.Load(); broken != nil && changing[e.name] {
		return api.ErrStreamStoreFailed.With(*broken)
	}
	return nil
}

// Trouble is something that is wrong with JetStream, or that is not there.
type Trouble struct {
	Missing                   bool   // there is none of that name
	Account, Stream, Consumer string // that it is about; empty for the server
	Text                      string
}

// Troubles tells why JetStream is not healthy. Names narrow the question to an account, stream
// or consumer.
func (js *JetStream) Troubles(account, stream, consumer string) []Trouble {
	if broken := js.broken.Load(); broken != nil {
		return []Trouble{{Text: *broken}}
	}
	list := js.listed(account, stream, consumer)
	if js.engine.DiskFull() {
		list = append(list, Trouble{Text: "JetStream refuses new messages: the disk is almost full"})
	}
	if len(list) > 0 || account == "" {
		return list
	}
	missing := Trouble{Missing: true, Account: account, Stream: stream, Consumer: consumer}
	a := js.account(account)
	if a == nil || a.limits.Load() == nil {
		missing.Text = fmt.Sprintf("JetStream account %q not found", account)
		return []Trouble{missing}
	}
	if stream == "" {
		return nil
	}
	s := a.find([]byte(stream))
	switch {
	case s == nil && !js.isOffline(a, stream):
		missing.Text = fmt.Sprintf("JetStream stream %q not found on account %q", stream, account)
	case s != nil && consumer != "" && s.find([]byte(consumer)) == nil:
		missing.Text = fmt.Sprintf("JetStream consumer %q not found for stream %q on account %q", consumer, stream, account)
	default:
		return nil
	}
	return []Trouble{missing}
}

// listed returns what was complained of, in order.
func (js *JetStream) listed(account, stream, consumer string) (list []Trouble) {
	js.mu.RLock()
	defer js.mu.RUnlock()
	for _, t := range js.troubles {
		if t.of(account, stream, consumer) {
			list = append(list, Trouble{Account: t.account, Stream: t.stream, Consumer: t.consumer, Text: t.text})
		}
	}
	slices.SortFunc(list, func(a, b Trouble) int { return cmp.Compare(a.Text, b.Text) })
	return list
}

// isOffline asks the controller, and waits.
func (js *JetStream) isOffline(a *Account, stream string) (offline bool) {
	done := make(chan struct{})
	js.controller.do(func() {
		offline = a.offline[stream] != nil
		close(done)
	})
	js.wait(done)
	return offline
}
