package api

// Valid reports whether the members go together. The answer to others is ErrBadRequest, also if
// there is no such stream.
func (r *StreamPurgeRequest) Valid() bool { return r.Sequence == 0 || r.Keep == 0 }

// Valid reports whether STREAM.MSG.GET accepts the request: it selects one message, in one way. The
// answer to others is ErrBadRequest.
func (r *MsgGetRequest) Valid() bool {
	if r.Batch > 0 || r.MaxBytes > 0 || (r.LastFor != "" && r.NextFor != "") {
		return false
	}
	chosen := 0
	for _, set := range []bool{r.Seq > 0, r.LastFor != "", r.StartTime != nil} {
		if set {
			chosen++
		}
	}
	return chosen == 1 || (chosen == 0 && r.NextFor != "")
}

// DecodeUnpin reads the body of CONSUMER.UNPIN. It ignores unknown members also in strict mode.
func DecodeUnpin(body []byte) (r ConsumerUnpinRequest, err *Error) {
	if err = decodeLoose(body, &r); err != nil {
		return r, err
	}
	return r, judge(
		rule{r.Group == "", ErrInvalidJSON, "consumer group not specified"},
		rule{!ValidGroup(r.Group), ErrConsumerInvalidGroupName, ""},
	)
}

// DecodeReset reads the body of CONSUMER.RESET, which may be empty, as DecodeUnpin does.
func DecodeReset(body []byte) (r ConsumerResetRequest, err *Error) {
	if len(body) == 0 {
		return r, nil
	}
	return r, decodeLoose(body, &r)
}

// Check refuses a sequence at which c may not start. first counts for DeliverByStartTime: it is the
// sequence of the first message since the start time.
func (r *ConsumerResetRequest) Check(c *ConsumerConfig, first uint64) *Error {
	if r.Seq == 0 || c.DeliverPolicy == DeliverAll {
		return nil
	}
	bySeq := c.DeliverPolicy == DeliverByStartSequence
	byTime := c.DeliverPolicy == DeliverByStartTime
	return judge(
		rule{bySeq && r.Seq < c.OptStartSeq, ErrConsumerInvalidReset, "below start seq"},
		rule{byTime && r.Seq < first, ErrConsumerInvalidReset, "below start time"},
		rule{!bySeq && !byTime, ErrConsumerInvalidReset, "not allowed"},
	)
}
