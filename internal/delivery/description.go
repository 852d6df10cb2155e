package delivery

import (
	"encoding/json"

	"peregrine/account"
)

// descriptionMax bounds the bytes of a description that a connection keeps. One with a JWT is longer.
const descriptionMax = 512

// description is the last result of Origin.InfoJSON.
type description struct {
	from describedFacts
	text []byte
}

// describedFacts has all inputs of Origin.Info that can change.
type describedFacts struct {
	account *Account
	who     *account.Identity
	ident   *Ident
	options *HubOptions
	rtt     int64
}

// InfoJSON returns the detailed Info as JSON, without the JWT, which other users must not get.
// The result is shared and immutable. On the origin's loop.
func (o *Origin) InfoJSON() []byte {
	facts := describedFacts{o.Account, o.Who, o.Ident.Load(), o.Dispatcher.hub.options(), o.RTT.Load()}
	if d := o.described; d != nil && d.from == facts {
		return d.text
	}
	info := o.Info(true)
	info.JWT = ""
	text, _ := json.Marshal(info)
	o.described = nil
	if len(text) <= descriptionMax {
		o.described = &description{facts, text}
	}
	return text
}
