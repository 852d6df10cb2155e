package mqtt

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"time"

	"peregrine/internal/delivery"
)

// lossReport collects the acknowledged messages that one receiver has not stored.
type lossReport struct {
	count              int64  // since the last report
	reason             string // of the last one
	reportAt, lagLogAt int64  // earliest times of the next report, and of the next line of logLagging
}

// lossInterval is the time between two reports about one receiver.
const lossInterval = 10 * time.Second

// lossSubject is the subject of a lossAdvisory, in the receiver's account.
const lossSubject = "$JS.EVENT.ADVISORY.MQTT.UNSTORED"

type lossAdvisory struct {
	Type     string    `json:"type"`
	ID       string    `json:"id"`
	Time     time.Time `json:"timestamp"`
	Stream   string    `json:"stream,omitempty"` // empty: the sessions
	Messages int64     `json:"messages"`
	Reason   string    `json:"reason"`
}

// lastLoss is the newest report of a server.
type lastLoss struct {
	receiver receiverName
	at       time.Time
}

func (n receiverName) String() string {
	if n.stream == "" {
		return fmt.Sprintf("the session store of account %q", n.account)
	}
	return fmt.Sprintf("stream '%s > %s'", n.account, n.stream)
}

func (r *runner) countLoss(name receiverName, report *lossReport, reason string, now int64) {
	r.service.unstored.Add(1)
	report.count++
	report.reason = reason
	r.reportLosses(name, report, now)
}

// reportLosses logs the losses since the last report and publishes their advisory, if that is due.
func (r *runner) reportLosses(name receiverName, report *lossReport, now int64) {
	if report.count == 0 || now < report.reportAt {
		return
	}
	s := r.service
	s.lastLoss.Store(&lastLoss{name, time.Now()})
	s.Log.Warnf("MQTT in account %q: %v has not stored %d acknowledged messages: %.200q", r.account.Name, name, report.count, report.reason)
	if acc := s.Account(name.account); acc != nil {
		body, _ := json.Marshal(lossAdvisory{ // it has only strings, a number and the present time
			Type: "peregrine.mqtt.advisory.v1.unstored", ID: rand.Text(), Time: time.Now().UTC(),
			Stream: name.stream, Messages: report.count, Reason: report.reason,
		})
		if err := s.Hub.Publish(acc, &delivery.OwnedMessage{Subject: lossSubject, Payload: body}, nil); err != nil {
			s.Log.Warnf("MQTT in account %q: unable to publish an advisory: %v", acc.Name, err)
		}
	}
	report.count = 0
	report.reportAt = now + int64(lossInterval)
}

func (r *runner) logLagging(name receiverName, report *lossReport, now int64) {
	if now >= report.lagLogAt {
		report.lagLogAt = now + int64(lossInterval)
		r.service.Log.Warnf("MQTT in account %q: %v is unavailable, or slower than js_api_timeout", r.account.Name, name)
	}
}
