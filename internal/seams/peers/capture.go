package peers

import (
	"strconv"
	"strings"
)

// A tag names the subscriptions of one stream of a cluster: those for its publishes, or those for its consumers. On a route it has the
// form of a reserved queue group.
const (
	tagPrefix = "$JS.MARK.n"
	// PublishTag and ConsumerTag begin the two tags of a stream.
	PublishTag, ConsumerTag = tagPrefix + "p", tagPrefix + "c"
)

// Tag returns a tag. name stands for the stream's account and name, and has no hyphen. A later stream has a higher id.
func Tag(kind, name string, id uint64, salt int) string {
	return kind + name + "-" + strconv.FormatUint(id, 36) + "-" + strconv.FormatInt(int64(salt), 36)
}

// Supersedes reports whether a tag belongs to a later stream with the same name as that of the old tag.
func Supersedes(tag, old string) bool {
	name, rest, _ := strings.Cut(tag, "-")
	oldName, oldRest, _ := strings.Cut(old, "-")
	id, _, _ := strings.Cut(rest, "-")
	oldID, _, _ := strings.Cut(oldRest, "-")
	return name == oldName && (len(id) > len(oldID) || (len(id) == len(oldID) && id > oldID))
}

// IsTag reports whether a name is a tag.
func IsTag[T string | []byte](name T) bool {
	return len(name) > len(tagPrefix) && string(name[:len(tagPrefix)]) == tagPrefix
}

// Capturable reports whether an entry server captures a message for a subscription with a tag. An acknowledgement that asks for
// the next message is a pull request, which must follow the interest in its answer over the routes.
func Capturable(tag string, payload []byte) bool {
	const next = "+NXT"
	return len(payload) < len(next) || string(payload[:len(next)]) != next || !strings.HasPrefix(tag, ConsumerTag)
}

// A Position names a batch of numbered publishes. The zero value names none.
type Position struct {
	Server        ServerID
	Start, Number uint64
}

// A Sequencer keeps requests on the routes behind the messages that this server has captured.
type Sequencer interface {
	// Position returns the batch that a request to the JetStream API must not overtake. It runs on that loop.
	Position(loop int, account string, subject []byte) Position
}
