package message

import (
	"strconv"
	"testing"

	"peregrine/codec/mqtt"
)

func TestTokens(t *testing.T) {
	var ranks FencingTokens
	now := int64(1)
	f := func(subject, token string, want bool) {
		t.Helper()
		header := WithFencingToken(AppendHeader(nil, &mqtt.Packet{Retain: true}, "", nil), token)
		if got := ranks.Late([]byte(subject), header, now); got != want {
			t.Fatalf("%s with the rank %q: late is %t", subject, token, got)
		}
	}
	f("a", "c 9", false)
	f("a", "c 10", false)
	f("a", "c 10", false)
	f("a", "c 9", true)
	f("b", "c 9", false)
	for _, other := range []string{"d 9", "", "c", "c x", "c -1"} {
		f("a", other, false)
	}
	now += int64(tokenLife)
	f("a", "c 9", true)
	now += int64(tokenLife)
	f("a", "c 9", false)
	ranks.Reset()
	f("a", "c 8", false)
	for i := range 2 * tokensMax {
		f(strconv.Itoa(i), "c 1", false)
	}
	f("a", "c 7", false)
}
