package delivery

import (
	"bytes"
	"encoding/json"
	"slices"

	"peregrine/codec"
)

// connectionLists are the subjects on which every account can ask for its connections.
var connectionLists = [...]string{"$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.SERVER.PING.CONNZ"}

// WithAsker returns a request of the origin in acc as its receivers get it: f itself, or a copy that selects the user's own connections
// if a restricted user asks for those of its account. The request carries the user's name, because other servers answer too. On the
// origin's loop.
func (o *Origin) WithAsker(acc *Account, f *codec.Frame) *codec.Frame {
	if o.Who == nil || o.Who.Permissions == nil || len(f.Reply) == 0 {
		return f
	}
	return o.withAsker(acc, f)
}

func (o *Origin) withAsker(acc *Account, f *codec.Frame) *codec.Frame {
	if string(f.Subject) != connectionLists[0] && string(f.Subject) != connectionLists[1] {
		return f
	}
	if !o.Who.Restricted() || o.Dispatcher.hub.isSystem(acc) {
		return f
	}
	// Of two members with one name, the last one counts. So the options need not be parsed on the loop.
	const blanks = " \t\r\n"
	options, isObject := bytes.CutSuffix(bytes.Trim(f.Body(), blanks), []byte("}"))
	options = bytes.TrimRight(options, blanks)
	opening := ","
	switch {
	case isObject && string(options) != "{":
	case isObject, len(options) == 0, string(options) == "null":
		options = nil
		opening = "{"
	default:
		return f // the answer is an error
	}
	name, err := json.Marshal(o.Who.OwnName())
	if err != nil {
		panic(err) // a string can always be encoded
	}
	g := withHead(f, slices.Clone(f.Header()), slices.Concat(options, []byte(opening+`"asker":`), name, []byte("}")))
	if f.HeaderLen <= 0 {
		g.HeaderLen = f.HeaderLen
		g.HdrToken = f.HdrToken
	}
	return g
}
