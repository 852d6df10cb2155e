package api

import (
	"math"
	"time"
)

// plainGet reads the usual bodies of a get without reflection. For others it returns false, and leaves request unchanged.
func plainGet(body []byte, request *MsgGetRequest) bool {
	r := *request
	c := object(body)
	for key, more := c.next(); more; key, more = c.next() {
		switch string(key) {
		case "seq":
			r.Seq = c.upTo(math.MaxInt64)
		case "last_by_subj":
			r.LastFor = string(c.text())
		case "next_by_subj":
			r.NextFor = string(c.text())
		case "batch":
			r.Batch = int(c.upTo(math.MaxInt))
		case "max_bytes":
			r.MaxBytes = int(c.upTo(math.MaxInt))
		case "start_time":
			r.StartTime = c.time()
		case "multi_last":
			r.MultiLast = c.texts()
		case "up_to_seq":
			r.UpToSeq = c.upTo(math.MaxInt64)
		case "up_to_time":
			r.UpToTime = c.time()
		case "no_hdr":
			r.NoHeaders = c.bool()
		default:
			return false
		}
	}
	if !c.failed {
		*request = r
	}
	return !c.failed
}

// upTo reads an integer without a sign.
func (c *cursor) upTo(most int64) uint64 {
	minus := c.take('-')
	n := c.int()
	if minus || n > most {
		c.fail()
	}
	return uint64(n)
}

func (c *cursor) time() *time.Time {
	t := new(time.Time)
	if t.UnmarshalText(c.text()) != nil {
		c.fail()
	}
	return t
}

// texts reads an array with at least one string.
func (c *cursor) texts() (list []string) {
	for more := c.take('['); more && !c.failed; more = c.take(',') {
		c.blanks()
		list = append(list, string(c.text()))
		c.blanks()
	}
	if list == nil || !c.take(']') {
		c.fail()
	}
	return list
}
