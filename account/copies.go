package account

import (
	"bytes"

	"peregrine/sublist"
)

// The server copies messages to subjects of its own. Permissions cover these copies:
//
//	$DLQ.<stream>.<consumer>.<subject>   also judged by <subject>, like the other envelopes
//	$MQTT.<id>.msgs.…                    internal: the subject does not tell what the message contains
//
// docs/security.md lists all copies.

// envelopes begin the subjects that end with the subject of the original message.
var envelopes = [...]struct {
	prefix string
	tokens int // between the prefix and the original subject
}{
	{"$DLQ.", 2},
	{mqttPrefix + "rmsgs.", 0},
	{mqttPrefix + "msgs.", 0}, // for nats-server
	{"$sparkplug.certificates.", 0},
}

const mqttPrefix = "$MQTT."

// internalPrefixes begin the subjects on which the server sends stored messages to itself: for MQTT sessions, redrives, mirrors,
// sources and restores. Answers to other accounts are internal too, because the server chooses their subjects.
var internalPrefixes = [...]string{mqttPrefix, "$JSC.", "$JS.M.", "$JS.S.", "$JS.SNAPSHOT.RESTORE.", "_R_."}

// envelopesMax bounds the envelopes in one subject that are opened. A subject with more is denied.
const envelopesMax = 16

func hasPrefix(subject []byte, prefix string) bool {
	return len(subject) >= len(prefix) && string(subject[:len(prefix)]) == prefix
}

// original returns the subject inside an envelope, or nil.
func original(subject []byte) []byte {
	if len(subject) == 0 || subject[0] != '$' {
		return nil
	}
	for i := range envelopes {
		e := &envelopes[i]
		if !hasPrefix(subject, e.prefix) {
			continue
		}
		inner := subject[len(e.prefix):]
		for range e.tokens {
			_, inner, _ = bytes.Cut(inner, []byte{'.'})
		}
		if len(inner) > 0 {
			return inner
		}
	}
	return nil
}

func isInternal(subject []byte) bool {
	if len(subject) < 2 || (subject[0] != '$' && subject[1] != 'R') {
		return false
	}
	for _, prefix := range &internalPrefixes {
		if hasPrefix(subject, prefix) {
			return true
		}
	}
	return false
}

// IsSessionTraffic reports whether subject carries the sessions, queues or wills of MQTT clients.
func IsSessionTraffic(subject []byte) bool {
	return hasPrefix(subject, mqttPrefix) && original(subject) == nil
}

// IsCopy reports whether the server uses subject for copies of other messages.
func IsCopy(subject []byte) bool {
	return len(subject) > 0 && (subject[0] == '$' || subject[0] == '_') && (isInternal(subject) || original(subject) != nil)
}

// MayPublish reports whether a client may publish to subject, which is borrowed. A copy also needs the permission for its original
// subject, and only a client that may publish everywhere may write the state of MQTT sessions. MayPublish ignores the permission to
// answer requests. It does not allocate.
func (r *Rules) MayPublish(subject []byte) bool {
	if !r.restrictsPublish {
		return r.ListsAllowPublish(subject)
	}
	for range envelopesMax {
		if !r.ListsAllowPublish(subject) {
			return false
		}
		inner := original(subject)
		if inner == nil {
			return !hasPrefix(subject, mqttPrefix)
		}
		subject = inner
	}
	return false
}

// MayReceive reports whether a message on subject may go to an allowed subscription of a client. A copy is denied with its original
// subject, and only a client that may subscribe to everything gets internal messages. Without a queue it does not allocate.
func (r *Rules) MayReceive(subject []byte, queue string) bool {
	if !r.restrictsSubscribe {
		return true
	}
	for range envelopesMax {
		if r.DeniesSubscribe(subject, queue) {
			return false
		}
		inner := original(subject)
		if inner == nil {
			return !isInternal(subject)
		}
		// Allow lists name $MQTT.> for the sake of MQTT connections, so that entry does not grant the copies.
		if r.subAllow != nil && hasPrefix(subject, mqttPrefix) {
			if n, _ := listOf(r.subAllow).NumInterest(inner); n == 0 {
				return false
			}
		}
		subject = inner
	}
	return false
}

// DeniesOriginal reports whether subject is that of a copy, and the deny list for publishing contains its original subject.
func (r *Rules) DeniesOriginal(subject []byte) bool {
	for range envelopesMax {
		subject = original(subject)
		if subject == nil {
			return false
		}
		if r.DeniesPublish(subject) {
			return true
		}
	}
	return true
}

// MayOverhear reports whether Overhears is true for any message to an interest.
func (r *Rules) MayOverhear(interest string) bool {
	return isBroad(interest) || r.Filters(interest, "")
}

// Overhears reports whether a message is withheld from the interest of a leaf node, although the lists allow its subject. shown is the
// stored subject in a delivery of a consumer, and otherwise equals subject.
//
// A leaf node may use the streams of its hub, so it gets the internal messages and deliveries that it asks for specifically.
func (r *Rules) Overhears(interest string, subject, shown []byte) bool {
	if isInternal(subject) && isBroad(interest) {
		return !r.MayReceive(subject, "")
	}
	return !bytes.Equal(subject, shown) && !r.MayReceive(shown, "") && r.Filters(interest, "")
}

// GuardsLink reports whether an interest of a leaf node makes DeniesStored apply to its whole link, as a subscription does for the
// connection of a client. An interest that begins with a wildcard does not: one observer would stop the workers of all users there.
func (r *Rules) GuardsLink(interest string) bool {
	first := sublist.Token(interest, 1)
	return first != "*" && first != ">" && r.Filters(interest, "")
}

// DeniesStored reports whether a message is a consumer's delivery of a denied subject to a worker. The parameters are as for Overhears.
// Mirrors, sources and MQTT sessions are no workers: they could not recover a skipped message.
func (r *Rules) DeniesStored(subject, shown []byte) bool {
	return !bytes.Equal(subject, shown) && !isInternal(subject) && !r.MayReceive(shown, "") && !feedsStream(subject)
}

// feedsStream reports whether a subject is like that of a mirror or source with a deliver prefix: <prefix>.M.<id> or <prefix>.S.<id>.
func feedsStream(subject []byte) bool {
	head, _, _ := bytes.CutLast(subject, []byte{'.'})
	return bytes.HasSuffix(head, []byte(".M")) || bytes.HasSuffix(head, []byte(".S"))
}

// isBroad reports whether one of the first two tokens of a subscription is a wildcard.
func isBroad(subject string) bool {
	for position := 1; position <= 2; position++ {
		if token := sublist.Token(subject, position); token == "*" || token == ">" {
			return true
		}
	}
	return false
}
