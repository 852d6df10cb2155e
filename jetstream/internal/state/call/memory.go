package call

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"runtime"
	"sync/atomic"

	"peregrine/internal/base/memory"
	"peregrine/internal/base/park"
	"peregrine/jetstream/api"
)

// Under a hard limit, a call has reserved its memory from its arrival until its response has left, in whichever queue it waits.

const (
	// callBytes is the memory of a call without its message. A decoded body has objectBytes for each object, and valueBytes for each value.
	callBytes, objectBytes, valueBytes = 512, 256, 64
	// smallBytes is the size up to which decoding a request and encoding a response need no reservation.
	smallBytes = 4 << 10
	// A response exists as Go values, as JSON, and as a message. An encoded one has no Go values.
	responseCopies, encodedCopies = 3, 2
	// pageBytesMin has room for a whole page of ordinary streams or consumers.
	pageBytesMin = 1 << 20
)

// reservation is the memory of one call.
type reservation struct {
	budget            *memory.Budget
	account           *memory.Account
	request, response atomic.Int64
}

// raise makes a part of the reservation at least so large.
func (r *reservation) raise(part *atomic.Int64, use memory.Use, bytes int64) bool {
	if part.Load() >= bytes {
		return true
	}
	pool := r.budget.Pool(use)
	pool.AddFor(r.account, -part.Swap(0))
	if !pool.ReserveFor(r.account, bytes) {
		return false
	}
	part.Store(bytes)
	return true
}

// release may be repeated. r may be nil.
func (r *reservation) release() {
	if r != nil {
		r.budget.Pool(memory.Requests).AddFor(r.account, -r.request.Swap(0))
		r.budget.Pool(memory.Responses).AddFor(r.account, -r.response.Swap(0))
	}
}

func (c *Call) release() { c.reserved.release() }

// Admit reserves the memory of a new call. If that fails, it ends the call and returns false.
func (c *Call) Admit() bool {
	b := c.env.Memory
	if !b.Hard() || b.Exact { // a simulation must not depend on the garbage collector
		return true
	}
	size := int64(callBytes + c.Size())
	if len(c.Body) > smallBytes {
		size += int64(len(c.Body) + objectBytes*bytes.Count(c.Body, []byte("{")) + valueBytes*bytes.Count(c.Body, []byte(",")))
	}
	r := &reservation{budget: b, account: &c.Account.Memory}
	if size > b.Heap()/8 || !r.raise(&r.request, memory.Requests, size) {
		c.Body = nil // keeps the audit small
		c.FailForMemory()
		return false
	}
	c.reserved = r
	runtime.AddCleanup(c, (*reservation).release, r) // a former leader drops its calls without an answer
	return true
}

// PageBytes returns the encoded size at which a page of a response has to end.
func (c *Call) PageBytes() int64 {
	if c.reserved == nil {
		return memory.Unlimited
	}
	return max(c.env.Memory.Free()/(4*responseCopies), pageBytesMin)
}

// EncodedPageBytes is PageBytes for a response that the caller encodes.
func (c *Call) EncodedPageBytes() int64 { return c.PageBytes() / encodedCopies * responseCopies }

// Page is api.Page for a list of streams or consumers, which ends early if their configurations exceed PageBytes.
// size estimates the encoded page.
func (c *Call) Page(offset, total int, config func(i int) any) (from, to int, p api.Paged, size int64) {
	const stateBytes = 1 << 10
	from, to, p = api.Page(offset, total, api.ListLimit)
	ShareFor(to - from)
	most := c.PageBytes()
	for i := from; i < to && c.reserved != nil; i++ {
		if size >= most {
			p.Limit = i - from
			return from, i, p, size
		}
		size += stateBytes + memory.OfJSON(config(i))
	}
	return from, to, p, size
}

// ShareFor precedes the work for a list with so many infos. If it is long, no loop has to wait for the caller's thread.
func ShareFor(infos int) {
	const briefInfos = 16
	if infos > briefInfos {
		park.Share()
	}
}

// ReserveResponse reports whether there is memory for a response of that encoded size. It replaces a smaller reservation.
func (c *Call) ReserveResponse(size int64) bool { return c.reserve(size, responseCopies) }

// ReserveEncoded is ReserveResponse for a response that the caller encodes.
func (c *Call) ReserveEncoded(size int64) bool { return c.reserve(size, encodedCopies) }

func (c *Call) reserve(size, copies int64) bool {
	r := c.reserved
	return r == nil || size <= smallBytes || r.raise(&r.response, memory.Responses, copies*(size|(smallBytes-1)))
}

// Encode returns the JSON of a response. Under a hard limit, it writes a large one directly to memory of the reserved size.
// Any goroutine may call it.
func (c *Call) Encode(response any) ([]byte, error) {
	if c.reserved == nil || c.reserved.response.Load() == 0 {
		return json.Marshal(response)
	}
	size := memory.OfJSON(response)
	body := bytes.NewBuffer(make([]byte, 0, size+size/8))
	err := jsonv2.MarshalWrite(body, response, json.DefaultOptionsV1())
	return body.Bytes(), err
}

// responseFits reserves the memory of a response, unless that has to be sent anyway. The response to a change is about as large
// as its request, and shards pace the gets of their own server's clients.
func (c *Call) responseFits(response any) bool {
	if c.reserved == nil || !c.Kind.Reads || (c.Kind.Get && c.relay == nil) {
		return true
	}
	size := memory.OfJSON(response)
	c.cost.Add(size)
	return c.ReserveResponse(size)
}

// FailForMemory ends a call for which the server has no memory at present. The requester of a forwarded read repeats it.
func (c *Call) FailForMemory() {
	if n := c.env.Rejected.Add(1); n&(n-1) == 0 {
		c.env.Log.Warnf("JetStream has no memory for an API request of account %q or for its response "+
			"(%d times so far, see docs/operations.md#memory-is-full)", c.Account.Name, n)
	}
	if c.relay != nil && c.Kind.Reads {
		c.Lose()
		return
	}
	if c.Kind.Empty == nil { // the endpoint never answers
		return
	}
	err := *api.ErrStreamTooManyRequests.Err()
	err.Description += ": no memory for this API request or its response"
	c.Fail(&err)
}
