package findings

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// keyStuck is the time from which a key that defers messages is a finding.
const keyStuck = 5 * time.Second

// consumerOf is a consumer with its stream.
type consumerOf struct {
	*survey.Consumer
	stream *survey.Stream
}

// consumersWhere returns the consumers for which holds is true.
func consumersWhere(js *survey.JetStream, holds func(*survey.Consumer) bool) (found []consumerOf) {
	for i := range js.Streams {
		s := &js.Streams[i]
		for k := range s.Consumers {
			if holds(&s.Consumers[k]) {
				found = append(found, consumerOf{&s.Consumers[k], s})
			}
		}
	}
	return found
}

// listConsumers describes the problem of each consumer.
func listConsumers(consumers []consumerOf, problem func(consumerOf) string) (list []survey.Affected) {
	for _, x := range consumers {
		list = append(list, survey.Affected{Account: x.stream.Account, Stream: x.stream.Name, Consumer: x.Name, Problem: problem(x)})
	}
	return list
}

func (c *checkup) checkConsumers(js *survey.JetStream) {
	c.checkStalled(js)
	c.checkGivenUp(js)
	c.checkKeys(js)
	c.checkDeadLetters(js)
}

func (c *checkup) checkStalled(js *survey.JetStream) {
	stalled := consumersWhere(js, (*survey.Consumer).Stalled)
	if len(stalled) == 0 {
		return
	}
	worst := slices.MaxFunc(stalled, func(a, b consumerOf) int { return cmp.Compare(a.Lag(), b.Lag()) })
	advice := "Check that its application runs and fetches messages."
	if worst.AckPending > 0 {
		advice = "Its application has received messages and has not acknowledged them in time."
	}
	list := listConsumers(stalled, func(x consumerOf) string {
		return fmt.Sprintf("%s, no progress for %v", counted(x.Lag(), "message waits", "messages wait"), x.Stuck.Round(time.Second))
	})
	c.of("consumer").about(list).warn("#/consumers?is.state=stalled", advice,
		"Consumer %s of stream %s is stalled%s", worst.Name, worst.stream.Name, andMore(len(stalled)))
}

// checkGivenUp leaves out the consumers that keep such messages as dead letters.
func (c *checkup) checkGivenUp(js *survey.JetStream) {
	found := consumersWhere(js, func(x *survey.Consumer) bool {
		return x.GaveUpLately(c.streams.At) && (x.Queue == nil || !x.Queue.DeadLetters)
	})
	if len(found) == 0 {
		return
	}
	list := listConsumers(found, func(x consumerOf) string { return counted(x.GivenUp, "message", "messages") + " given up" })
	c.of("consumer").about(list).warn("#/consumers?sort=-given_up",
		"They have reached max_deliver without an acknowledgement. Look at the worker. Dead letters would keep such messages.",
		"Consumer %s of stream %s has given up messages%s", found[0].Name, found[0].stream.Name, andMore(len(found)))
}

func (c *checkup) checkKeys(js *survey.JetStream) {
	at := c.streams.At
	stuck := consumersWhere(js, func(x *survey.Consumer) bool { return !x.Paused && x.Queue.KeyWait(at) >= keyStuck })
	if len(stuck) == 0 {
		return
	}
	r := slices.MinFunc(stuck, func(a, b consumerOf) int { return cmp.Compare(a.Queue.StuckSince, b.Queue.StuckSince) })
	advice := fmt.Sprintf("Its message %d is not acknowledged. Look at the worker, or set max_deliver and dead letters.", r.Queue.StuckSeq)
	if r.Queue.StuckOnDeadLetter {
		advice = fmt.Sprintf("Its message %d waits to become a dead letter. Look at the target.", r.Queue.StuckSeq)
	}
	list := listConsumers(stuck, func(x consumerOf) string {
		return fmt.Sprintf("%s deferred, no progress of key %s for %v", counted(x.Queue.Deferred, "message", "messages"),
			sample.Text(x.Queue.StuckKey), x.Queue.KeyWait(at).Round(time.Second))
	})
	c.of("consumer").about(list).warn(linkTo("consumers", r.Name), advice,
		"Key %s is stuck in consumer %s of stream %s%s", sample.Text(r.Queue.StuckKey), r.Name, r.stream.Name, andMore(len(stuck)))
}

func (c *checkup) checkDeadLetters(js *survey.JetStream) {
	refused := consumersWhere(js, func(x *survey.Consumer) bool { return x.Queue != nil && x.Queue.Refusal != "" })
	if len(refused) == 0 {
		return
	}
	r := refused[0]
	list := listConsumers(refused, func(x consumerOf) string { return sample.Text(x.Queue.Refusal) })
	c.of("dead_letters").about(list).warn(linkTo("consumers", r.Name), "The consumer stops at max_ack_pending.",
		"%s in consumer %s of stream %s%s", counted(r.Queue.DeadLettersWaiting, "dead letter waits", "dead letters wait"), r.Name, r.stream.Name,
		andMore(len(refused)))
}
