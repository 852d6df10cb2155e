package overlap

import (
	"hash/crc64"

	"peregrine/jetstream/internal/shard/host"
)

// onlyOnce reports whether the item must not be taken by two leaders.
func onlyOnce(i *host.Item) bool { return i.Kind == host.ItemPublish || i.Kind == host.ItemAck }

// ackNumbers is the size of an acknowledgement's sequences and count. Earlier releases have nothing else in its fingerprint.
const ackNumbers = 24

// fingerprint is the same for the copies of a message on all servers. Links may change the header and add a prefix
// to the reply, so both are left out.
func fingerprint(i *host.Item) (sum uint64) {
	const gatewayPrefix, gatewayBytes = "_GR_.", len("_GR_.cccccc.ssssss.")
	subject, reply, _, payload := i.Parts()
	if len(reply) > gatewayBytes && string(reply[:len(gatewayPrefix)]) == gatewayPrefix {
		reply = reply[gatewayBytes:]
	}
	if i.Kind == host.ItemAck {
		subject = subject[:min(len(subject), ackNumbers)]
		reply = consumerName(i)
	}
	for _, part := range [...][]byte{subject, reply, payload} {
		sum = crc64.Update(sum+uint64(len(part)), crc64.MakeTable(crc64.ECMA), part)
	}
	return sum
}

// consumerName returns the consumer of an acknowledgement.
func consumerName(i *host.Item) []byte {
	if i.Consumer != nil {
		return []byte(i.Consumer.Name)
	}
	_, _, name, _ := i.Parts()
	return name
}
