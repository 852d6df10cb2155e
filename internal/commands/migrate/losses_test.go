package migrate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestAcceptLossCoversWhatWasShown(t *testing.T) {
	j := new(journal)
	run := func(losses ...string) []string {
		m := &migration{Account: "SHOP", AcceptLoss: true, shown: newShownLosses(j.Losses, j.Rehearsed)}
		defer func() { j.Losses = m.shown.all() }()
		return m.unaccepted(losses)
	}
	if refused := run("A1: consumer \"c\" loses 12 messages"); len(refused) > 0 {
		t.Errorf("without a rehearsal: %q", refused)
	}
	j.Rehearsed = true
	losses := []string{"A1: consumer \"c\" loses 7 messages", "A2: consumer \"c\" loses 12 messages"}
	if refused := run(losses...); !slices.Equal(refused, losses[1:]) {
		t.Errorf("after the rehearsal: %q", refused)
	}
	if refused := run(losses...); len(refused) > 0 {
		t.Errorf("in the second attempt: %q", refused)
	}
}

func TestCondense(t *testing.T) {
	got := Condense([]string{"A: often", "A: twice", "B: often", "plain", "C: twice", "S > C: often"})
	if want := []string{"A, B, S > C: often", "A: twice", "plain", "C: twice"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// The next run may accept each recorded loss or doubt, so none may be left out.
func TestRefusalShowsEverything(t *testing.T) {
	var results []Result
	var doubts []string
	for i := range 9 {
		doubts = append(doubts, fmt.Sprint("doubt ", i))
		results = append(results, Result{Name: fmt.Sprint("S", i), Doubts: doubts[i:], Unaccepted: true})
	}
	notes := ""
	m := &migration{Note: func(text string) { notes += text }}
	(&group{accounts: []*migration{m}}).noteDoubts(results)
	refusal := firstDifference([]Result{{Doubts: doubts, Unaccepted: true}}).Error()
	for _, doubt := range doubts {
		if !strings.Contains(notes, doubt) || !strings.Contains(refusal, doubt) {
			t.Errorf("%s is missing in %q or %q", doubt, notes, refusal)
		}
	}
}
