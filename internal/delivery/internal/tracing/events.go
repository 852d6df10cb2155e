package tracing

import "time"

// Events of a message. The order of the fields is part of the JSON that users see.
type (
	event struct {
		Type string    `json:"type"`
		Time time.Time `json:"ts"`
	}
	ingress struct {
		event
		Kind    int    `json:"kind"`
		CID     uint64 `json:"cid"`
		Name    string `json:"name,omitempty"`
		Account string `json:"acc"`
		Subject string `json:"subj"`
		Error   string `json:"error,omitempty"`
	}
	mapping struct {
		event
		To string `json:"to"`
	}
	streamImport struct {
		event
		Account string `json:"acc"`
		To      string `json:"to"`
	}
	serviceImport struct {
		event
		Account string `json:"acc"`
		From    string `json:"from"`
		To      string `json:"to"`
	}
	egress struct {
		event
		Kind         int    `json:"kind"`
		CID          uint64 `json:"cid"`
		Name         string `json:"name,omitempty"`
		Hop          string `json:"hop,omitempty"`
		Account      string `json:"acc,omitempty"` // empty for the publisher's account
		Subscription string `json:"sub,omitempty"`
		Queue        string `json:"queue,omitempty"`
		Error        string `json:"error,omitempty"`
	}
)

// Store describes how a stream handled a message.
type Store struct {
	event
	Stream     string `json:"stream"`
	Subject    string `json:"subject,omitempty"`
	NoInterest bool   `json:"nointerest,omitempty"`
	Error      string `json:"error,omitempty"`
}

func happens(typ string) event { return event{typ, time.Now()} }

// report is the published form of a trace.
type report struct {
	Server  any     `json:"server"`
	Request request `json:"request"`
	Hops    int     `json:"hops,omitempty"` // servers that publish further events
	Events  []any   `json:"events"`
}

type request struct {
	Header  map[string][]string `json:"header,omitempty"`
	MsgSize int                 `json:"msgsize,omitempty"`
}
