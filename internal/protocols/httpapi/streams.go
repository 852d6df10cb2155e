package httpapi

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"peregrine/codec"
)

// This file has the feeds that send events: those of a stream, and those of a bucket.

// followStream serves the messages of a stream.
func (x *exchange) followStream(stream string) error {
	f := &feed{stream: stream, filter: x.query.Get("filter")}
	err := checkStream(stream)
	if err == nil && x.query.Has("filter") {
		err = checkFilter("filter", f.filter)
	}
	if f.filter == ">" {
		f.filter = ""
	}
	if err == nil {
		f.start, err = parseStart(x.query.Get("from"))
	}
	if err != nil {
		return err
	}
	f.take = func(m *codec.Frame, d delivery) error {
		return f.message(m, f.at.String(), messageEvent{Sequence: d.sequence, Time: d.time})
	}
	return f.serveEvents(x)
}

// parseStart reads the parameter from.
func parseStart(from string) (start, error) {
	switch from {
	case "", "new":
		return start{policy: startNew}, nil
	case "first":
		return start{policy: startSequence}, nil
	case "last":
		return start{policy: startLast}, nil
	}
	if sequence, err := strconv.ParseUint(from, 10, 64); err == nil {
		return start{policy: startSequence, sequence: sequence}, nil
	}
	if at, err := time.Parse(time.RFC3339, strings.Replace(from, " ", "+", 1)); err == nil { // a query turns a plus into a blank
		return start{policy: startTime, time: at.UTC()}, nil
	}
	return start{}, failf(http.StatusBadRequest, "from must be first, last, new, a sequence, or a time such as 2030-01-31T12:00:00Z")
}

// bucketFeed returns the feed for the present values of a bucket.
func (x *exchange) bucketFeed(bucket string) (*feed, error) {
	filter := ">"
	if x.query.Has("filter") {
		filter = x.query.Get("filter")
	}
	f := &feed{stream: bucketStream + bucket, start: start{policy: startValues}}
	f.prefix = subjectPrefix(f.stream)
	f.filter = f.prefix + filter
	return f, cmp.Or(checkBucket(bucket), checkFilter("filter", filter))
}

// watchKeys serves the present values of a bucket, and then its changes.
func (x *exchange) watchKeys(bucket string) error {
	f, err := x.bucketFeed(bucket)
	if err != nil {
		return err
	}
	f.removals = new(removals)
	f.take = func(m *codec.Frame, d delivery) error {
		operation := operationOf(m.Header())
		f.removals.delivered(m, d.sequence, operation == operationPut)
		if operation != operationPut && d.sequence <= f.valuesUpTo {
			return nil
		}
		key := strings.TrimPrefix(string(m.Subject), f.prefix)
		return f.message(m, f.at.String(), messageEvent{Time: d.time, Key: key, Revision: d.sequence, Operation: operation})
	}
	f.caughtUp = func() (goOn bool) {
		f.at.sequence = max(f.at.sequence, f.valuesUpTo) // what was removed before the values were read is no gap
		f.event("ready", f.at.String(), []byte("{}"))
		return true
	}
	return f.serveEvents(x)
}

func (f *feed) serveEvents(x *exchange) (err error) {
	// The header wins, because an EventSource returns with its first URL.
	if id := cmp.Or(x.r.Header.Get(lastEventHeader), x.query.Get(lastEventID)); id != "" {
		var ok bool
		if f.at, ok = parsePosition(id); !ok {
			return failf(http.StatusBadRequest, "%s or %s is not the id of an event of a stream", lastEventHeader, lastEventID)
		}
	}
	if err := f.prepare(x); err != nil {
		return err
	}
	if f.streaming, err = x.openEvents(); err != nil {
		return err
	}
	return f.end(f.run())
}
