package api

import (
	"fmt"
	"slices"
)

// Streams and consumers make these refusals. The replay of recorded requests has neither, so it needs a model of them.

// Check refuses to purge a stream that does not allow it.
func (r *StreamPurgeRequest) Check(c *StreamConfig) *Error {
	return judge(
		rule{c.Sealed, ErrStreamSealed, ""},
		rule{c.DenyPurge, ErrStreamPurgeFailed, "stream purge not permitted"},
	)
}

// Check refuses to delete a message of a stream that does not allow it.
func (r *MsgDeleteRequest) Check(c *StreamConfig) *Error {
	return judge(
		rule{c.Sealed, ErrStreamSealed, ""},
		rule{c.DenyDelete, ErrStreamMsgDeleteFailed, "message delete not permitted"},
	)
}

// CheckDirect returns the status frame that refuses a direct get, or "". subject is the part of the
// request's subject behind the name of the stream. If it is there, the body may not select a
// message.
func (r *MsgGetRequest) CheckDirect(subject string) (status string) {
	chosen := r.Seq > 0 || r.LastFor != "" || r.NextFor != "" || r.StartTime != nil || len(r.MultiLast) > 0
	if subject != "" {
		if chosen {
			return StatusBadRequest
		}
		return ""
	}
	switch {
	case !chosen:
		return StatusEmptyRequest
	case r.Seq > 0 && r.LastFor != "",
		r.Seq > 0 && r.StartTime != nil,
		r.StartTime != nil && r.LastFor != "",
		r.LastFor != "" && r.NextFor != "",
		r.LastFor != "" && r.Batch > 0,
		r.LastFor != "" && len(r.MultiLast) > 0,
		r.NextFor != "" && len(r.MultiLast) > 0,
		r.UpToSeq > 0 && r.UpToTime != nil:
		return StatusBadRequest
	}
	return ""
}

// Check compares a request with the configuration of its consumer. It returns the code and the
// description of the status that refuses the request, or 0.
func (r *PullRequest) Check(c *ConsumerConfig) (code int, description string) {
	switch {
	case c.IsPush():
		return 409, "Consumer is push based"
	case c.MaxRequestBatch > 0 && r.Batch > c.MaxRequestBatch:
		return 409, fmt.Sprintf("Exceeded MaxRequestBatch of %d", c.MaxRequestBatch)
	case c.MaxRequestExpires > 0 && r.Expires > c.MaxRequestExpires:
		return 409, fmt.Sprintf("Exceeded MaxRequestExpires of %v", c.MaxRequestExpires)
	case c.MaxRequestMaxBytes > 0 && r.MaxBytes > c.MaxRequestMaxBytes:
		return 409, fmt.Sprintf("Exceeded MaxRequestMaxBytes of %d", c.MaxRequestMaxBytes)
	case !r.Options:
		return 0, ""
	case (r.MinPending != 0 || r.MinAckPending != 0) && c.PriorityPolicy != PriorityOverflow:
		return 400, "Bad Request - Not a Overflow Priority consumer"
	case len(r.ID) != 0 && c.PriorityPolicy != PriorityPinnedClient:
		return 400, "Bad Request - Not a Pinned Client Priority consumer"
	case r.Priority < 0 || r.Priority > 9:
		return 400, "Bad Request - Priority must be between 0 and 9"
	case c.PriorityPolicy == PriorityNone:
		return 0, ""
	case len(r.Group) == 0:
		return 400, "Bad Request - Priority Group missing"
	case !slices.ContainsFunc(c.PriorityGroups, func(group string) bool { return group == string(r.Group) }):
		return 400, "Bad Request - Invalid Priority Group"
	}
	return 0, ""
}
