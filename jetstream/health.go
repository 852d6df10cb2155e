package jetstream

import (
	"errors"
	"fmt"

	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/health"
	"peregrine/raft"
)

// Trouble is a health error of JetStream, or the report that something does not exist.
type Trouble struct {
	Missing                   bool   // nothing has that name
	Account, Stream, Consumer string // empty for an error of the server
	Text                      string
}

// Troubles returns the reasons why JetStream is not healthy. Names narrow the question to an account,
// stream or consumer.
func (js *JetStream) Troubles(account, stream, consumer string) (list []Trouble) {
	if failure := js.health.Failure(); failure != "" {
		return []Trouble{{Text: failure}}
	}
	if js.member != nil && !js.engine.DiskFull() { // shards get no turns while the log has no space, so they could not answer
		list = js.member.troubles(account, stream)
	}
	for _, e := range js.health.Errors(health.Name{Account: account, Stream: stream, Consumer: consumer}) {
		list = append(list, Trouble{Account: e.Account, Stream: e.Stream, Consumer: e.Consumer, Text: e.Text})
	}
	if js.engine.DiskFull() {
		list = append(list, Trouble{Text: "JetStream refuses new messages: the disk is almost full"})
	}
	if len(list) > 0 || account == "" {
		return list
	}
	if text := js.missing(account, stream, consumer); text != "" {
		return []Trouble{{Missing: true, Account: account, Stream: stream, Consumer: consumer, Text: text}}
	}
	return nil
}

// Halted returns the reason why a supervisor should restart the server, or "". It does not wait. An outdated directory is no
// such reason: the next start refuses it until an operator has decided.
func (js *JetStream) Halted() string {
	if reason := js.health.Halted(); reason != nil && !errors.Is(reason, raft.ErrLostState) {
		return reason.Error()
	}
	return ""
}

// missing says which of the names does not exist, or returns "".
func (js *JetStream) missing(account, stream, consumer string) string {
	a := js.directory.Account(account)
	if a == nil || !a.Enabled() {
		return fmt.Sprintf("JetStream account %q not found", account)
	}
	if stream == "" {
		return ""
	}
	switch s := a.Stream([]byte(stream)); {
	case s == nil && !ask(js, func(answer func(bool)) { answer(js.controller.Offline(account, stream)) }):
		return fmt.Sprintf("JetStream stream %q not found on account %q", stream, account)
	case s != nil && consumer != "" && s.Consumer([]byte(consumer)) == nil && !js.member.hasCopied(host.Of(s), consumer):
		return fmt.Sprintf("JetStream consumer %q not found for stream %q on account %q", consumer, stream, account)
	}
	return ""
}
