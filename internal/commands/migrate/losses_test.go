package migrate

import (
	"slices"
	"testing"
)

func TestAcceptLossCoversWhatWasShown(t *testing.T) {
	j := new(journal)
	run := func(losses ...string) []string {
		m := &migration{Options: Options{Account: "SHOP", AcceptLoss: true}, shown: newShownLosses(j.Losses, j.Rehearsed)}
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
