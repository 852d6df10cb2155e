package jetstream

import (
	"cmp"
	"encoding/json"
	"strings"

	"peregrine/jetstream/api"
)

// Two feature flags put the domain and the account into subjects, so that the permissions of a leaf node can name one consumer.

// ackScope returns the tokens that precede the stream in the subjects of acknowledgements. Both are empty without js_ack_fc_v2.
func (a *streamAsset) ackScope() (domain, accountHash string) {
	if o := &a.shard.js.options; o.ScopedAcks {
		return o.Domain, api.Hash(a.handle.acc.name)
	}
	return "", ""
}

// replyPrefix returns the beginning of the reply subject for a request of a mirror or source. With js_api_reply_v2, it names the
// domain and stream of the origin, this account, and the consumer of the request.
func (o *originLink) replyPrefix(request []byte) string {
	const prefix = "$JSC.R."
	if !o.stream.shard.js.options.ScopedReplies {
		return prefix
	}
	var create struct{ Config struct{ Name string } }
	if c := o.source.Consumer; c != nil {
		create.Config.Name = c.Name
	} else {
		_ = json.Unmarshal(request, &create) // the link has made the request
	}
	domain := ""
	if e := o.source.External; e != nil {
		_, rest, _ := strings.Cut(e.APIPrefix, ".")
		domain, _, _ = strings.Cut(rest, ".")
	}
	return prefix + strings.Join([]string{cmp.Or(domain, "_"), api.Hash(o.stream.handle.acc.name), o.source.Name, cmp.Or(create.Config.Name, "_"), ""}, ".")
}
