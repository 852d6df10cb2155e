package ratelimit

import (
	"strconv"
	"testing"
	"time"
)

const second = int64(time.Second)

func tableOf(rules ...Rule) *Table {
	t := new(Table)
	t.Configure(rules)
	return t
}

// flood returns how many messages of a size pass between two times.
func flood(s Share, size int, from, to int64) (n int) {
	for now := from + int64(s.Pause(from)); now < to; now += int64(s.Pause(now)) {
		s.Spend(size, now)
		n++
	}
	return n
}

func TestRateAndBurst(t *testing.T) {
	for name, c := range map[string]struct {
		rules []Rule
		want  int // in 10 s, with the burst of 2 s and the message that causes the pause
	}{
		"messages":          {[]Rule{{Msgs: 100}}, 1200},
		"bytes":             {[]Rule{{Bytes: 1000}}, 120},
		"the lower of both": {[]Rule{{Msgs: 5, Bytes: 1000}}, 60},
		"account and user":  {[]Rule{{Msgs: 10}, {User: "u", Msgs: 100}}, 120},
		"a user's own rule": {[]Rule{{User: EachUser, Msgs: 10}, {User: "u", Msgs: 100}}, 1200},
	} {
		for i := range c.rules {
			c.rules[i].Burst = 2 * time.Second
		}
		s, _ := tableOf(c.rules...).Join("", User{Name: "u"}, "", 0)
		if got := flood(s, 100, 1000*second, 1010*second); got != c.want { // a long silence gives no more than the burst
			t.Errorf("%s: %d messages, want %d", name, got, c.want)
		}
	}
}

func TestDebtOutlivesConnectionsAndReloads(t *testing.T) {
	rule := Rule{User: EachUser, Bytes: 1, Burst: time.Second}
	table := tableOf(rule)
	s, _ := table.Join("", User{Name: "u"}, "", 0)
	s.Spend(11, 0)
	table.Leave(s, "", 0)
	table.Configure([]Rule{rule})
	for user, want := range map[string]time.Duration{"u": 10 * time.Second, "other": 0} {
		if s, _ := table.Join("", User{Name: user}, "", 0); s.Pause(0) != want {
			t.Errorf("%s pauses for %v, want %v", user, s.Pause(0), want)
		}
	}
}

func TestBudgetsOfUsersThatHaveLeftAreForgotten(t *testing.T) {
	table := tableOf(Rule{User: EachUser, Msgs: 1, Burst: time.Second})
	for i := range int64(100_000) { // a hundred have debts at any time
		now := i * second / 100
		s, _ := table.Join("", User{Name: strconv.FormatInt(i, 10)}, "", now)
		s.Spend(1, now)
		table.Leave(s, "", now)
	}
	if n := len(table.budgets); n > 1000 {
		t.Errorf("%d budgets are kept", n)
	}
}

func TestConnections(t *testing.T) {
	table := tableOf(Rule{Account: "A", Connections: 1})
	first, full := table.Join("A", User{Name: "a"}, "", 0)
	refused, fullAgain := table.Join("A", User{Name: "b"}, "", 0)
	table.Leave(refused, "", 0)
	table.Leave(first, "", 0)
	if _, fullAfterwards := table.Join("A", User{Name: "b"}, "", 0); full || !fullAgain || fullAfterwards {
		t.Errorf("full: %v, %v, %v; want only the second", full, fullAgain, fullAfterwards)
	}
	if s, _ := table.Join("B", User{Name: "a"}, "", 0); s != nil {
		t.Error("another account has a limit")
	}
}

func TestHugeDebtDoesNotOverflow(t *testing.T) {
	s, _ := tableOf(Rule{Bytes: 1, Burst: time.Second}).Join("", User{Name: ""}, "", 0)
	for range 100 {
		s.Spend(1<<31-1, 0)
		if s.Pause(0) <= 0 {
			t.Fatal("no pause")
		}
	}
}

func TestUsersOfTwoIssuersShareNoBudget(t *testing.T) {
	for _, name := range []string{"ann", EachUser} {
		table := tableOf(Rule{User: name, Bytes: 1, Connections: 1})
		for _, issuer := range []string{"", "https://one", "https://two"} {
			s, full := table.Join("", User{"ann", issuer}, "", 0)
			if full || s.Pause(0) > 0 {
				t.Errorf("rule %q, issuer %q: full %v, pause %v", name, issuer, full, s.Pause(0))
			}
			s.Spend(100, 0)
			if s.Pause(0) == 0 {
				t.Errorf("rule %q does not limit the user of issuer %q", name, issuer)
			}
		}
	}
}

func TestReplacementTakesNoPlace(t *testing.T) {
	table := tableOf(Rule{User: EachUser, Connections: 2})
	join := func(client string, wantFull bool) Share {
		t.Helper()
		s, full := table.Join("", User{Name: "u"}, client, 0)
		if full != wantFull {
			t.Fatalf("%q: full is %v", client, full)
		} else if full {
			table.Leave(s, client, 0)
		}
		return s
	}
	old := join("a", false)
	join("a", false)
	join("b", false)
	for _, client := range []string{"a", "c", ""} {
		join(client, true)
	}
	table.Leave(old, "a", 0)
	join("c", true)
	join("a", false)
}
