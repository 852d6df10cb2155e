package jetstream

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// TestRandomConsumers has random clients of random consumers ask both servers the same.
func TestRandomConsumers(t *testing.T) {
	t.Parallel()
	const count, length = 40, 40
	seed := harness.Seed(t)
	var cases []*behaviour
	for i := range count {
		r := rand.New(rand.NewPCG(seed, uint64(i)))
		cases = append(cases, &behaviour{file: fmt.Sprint("SEED=", seed), title: fmt.Sprint(i), steps: randomSteps(r, length)})
	}
	playBoth(t, cases)
}

// randomSteps are what two consumers of a stream go through. Messages are either removed or refused:
// after a purge, nats-server forgets what was refused until its ack_wait is over. Purges that keep
// some messages are left out, because it then miscounts what is left for consumers with filters.
func randomSteps(r *rand.Rand, n int) []string {
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	config := []string{`"subjects":["s.>"]`, pick(`"storage":"file"`, `"storage":"memory"`)}
	retention := pick("limits", "limits", "interest", "workqueue")
	config = append(config, fmt.Sprintf(`"retention":%q`, retention))
	removes, before := r.IntN(3) > 0, 0
	if removes && r.IntN(3) == 0 {
		config = append(config, fmt.Sprintf(`"max_msgs_per_subject":%d`, 1+r.IntN(4)))
	}
	if removes && r.IntN(4) == 0 {
		config = append(config, fmt.Sprintf(`"max_msgs":%d`, 3+r.IntN(9)))
	}
	lines := []string{"create S {" + strings.Join(config, ",") + "}"}
	subjects := []string{"s.a", "s.b", "s.c", "s.d.e", "s.d.f"}
	if retention == "limits" {
		before = r.IntN(12)
		for range before {
			lines = append(lines, "pub "+pick(subjects...)+" x")
		}
	}
	if retention == "workqueue" {
		lines = append(lines, `consumer S c {"ack_policy":"explicit","ack_wait":3600000000000,"filter_subjects":["s.a","s.b"]}`,
			`consumer S d {"ack_policy":"explicit","ack_wait":3600000000000,"filter_subject":"s.d.>"}`)
	} else {
		lines = append(lines, "quiet consumer S c "+randomConsumer(r, removes, before),
			"quiet consumer S d "+randomConsumer(r, removes, before))
	}
	lines = append(lines, "pub s.a first")
	for range n {
		name := pick("c", "d")
		number := fmt.Sprint(" ~", r.IntN(1000), " ")
		if !removes && r.IntN(20) == 0 {
			if r.IntN(2) == 0 {
				lines = append(lines, fmt.Sprintf(`api CONSUMER.RESET.S.%s {"seq":%d}`, name, 1+r.IntN(before+1)))
			} else {
				lines = append(lines, "api CONSUMER.PAUSE.S."+name+` {"pause_until":"2090-01-01T00:00:00Z"}`, "api CONSUMER.PAUSE.S."+name)
			}
		}
		switch kind := r.IntN(20); {
		case kind < 5:
			lines = append(lines, fmt.Sprintf("times %d pub %s <n>", 1+r.IntN(4), pick(subjects...)))
		case kind < 10:
			lines = append(lines, fmt.Sprintf("fetch %s %s %d", name, name, 1+r.IntN(5)))
		case kind < 13:
			lines = append(lines, "try reply "+name+number+"- +ACK")
		case kind < 14:
			lines = append(lines, "try confirm "+name+number+pick("+WPI", "+TERM", "+ACK"))
		case kind < 15:
			lines = append(lines, "state "+name)
		case kind < 16:
			lines = append(lines, "quiet state c", "quiet state d", "api STREAM.INFO.S")
		case !removes:
			lines = append(lines, "try reply "+name+number+"- "+pick("-NAK", "-NAK", `-NAK {"delay":3600000000000}`))
		case kind < 18:
			lines = append(lines, fmt.Sprintf(`quiet api STREAM.MSG.DELETE.S {"seq":%d}`, 1+r.IntN(30)))
		default:
			lines = append(lines, "api STREAM.PURGE.S "+pick(`{}`, fmt.Sprintf(`{"seq":%d}`, 1+r.IntN(30))))
		}
	}
	return append(lines, "state c", "state d")
}

// randomConsumer is the configuration of a consumer of a stream with so many messages. If messages
// are removed, it is a plain one. nats-server takes the removal of one message for an acknowledgement
// of all before it, waits for acknowledgements of some that are gone if there are several filters,
// and waits for another message in place of the last one of a subject.
func randomConsumer(r *rand.Rand, removes bool, stored int) string {
	policies := []string{"explicit", "explicit", "none", "all"}
	if removes {
		policies = policies[:3]
	}
	config := []string{fmt.Sprintf(`"ack_policy":%q`, policies[r.IntN(len(policies))]), `"ack_wait":3600000000000`}
	switch r.IntN(5) {
	case 0:
		config = append(config, `"filter_subject":"s.a"`)
	case 1:
		config = append(config, `"filter_subject":"s.d.>"`)
	case 2:
		if !removes {
			config = append(config, `"filter_subjects":["s.b","s.d.*"]`)
		}
	}
	switch r.IntN(6) {
	case 0:
		config = append(config, `"deliver_policy":"new"`)
	case 1:
		config = append(config, `"deliver_policy":"last"`)
	case 2:
		if !removes {
			config = append(config[:2], `"deliver_policy":"last_per_subject","filter_subject":"s.>"`) // instead of other filters
		}
	case 3:
		config = append(config, fmt.Sprintf(`"deliver_policy":"by_start_sequence","opt_start_seq":%d`, 1+r.IntN(stored+1)))
	}
	if r.IntN(4) == 0 && !strings.Contains(config[0], "none") {
		config = append(config, fmt.Sprintf(`"max_ack_pending":%d`, 1+r.IntN(5)))
	}
	if r.IntN(6) == 0 {
		config = append(config, `"headers_only":true`)
	}
	return "{" + strings.Join(config, ",") + "}"
}
