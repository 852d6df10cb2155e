package delivery

import (
	"fmt"
	"testing"

	"peregrine/account"
)

func TestAnswersAreBoundedAndExpire(t *testing.T) {
	p := &account.Permissions{Responses: &account.ResponsePermission{MaxMsgs: -1, Expires: 100}}
	a := newAnswers(p.Rules(), nil)
	for i := range answersMax + 1000 {
		a.note(fmt.Appendf(nil, "r.%d", i), 0)
	}
	if n := len(a.open.index); n != answersMax {
		t.Errorf("%d replies are open", n)
	}
	if a.take([]byte("r.0"), 0) || !a.take(fmt.Appendf(nil, "r.%d", answersMax), 50) {
		t.Error("not the oldest was forgotten")
	}
	if a.take(fmt.Appendf(nil, "r.%d", answersMax+1), 101) {
		t.Error("an answer came too late")
	}
	a.note([]byte("new"), 1000)
	if n := len(a.open.index); n != 1 {
		t.Errorf("%d replies are open after all but one have expired", n)
	}
	if !a.take([]byte("new"), 1001) {
		t.Error("the new one is not open")
	}
}
