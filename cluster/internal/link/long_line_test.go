package link

import "testing"

// The result does not depend on where the reads cut the line.
func TestLongLineFindsItsPayload(t *testing.T) {
	f := func(line string, message bool, want int64) {
		t.Helper()
		for cut := range len(line) {
			x := longLine{active: true, message: message}
			first, _ := x.take([]byte(line[:cut]))
			second, payload := x.take([]byte(line[cut:] + "next 1\r\n"))
			if first+second != len(line) || payload != want || x.active {
				t.Fatalf("cut at %d: %d and %d bytes, then %d", cut, first, second, payload)
			}
		}
	}
	f("LMSG a.1 22 120\r\n", true, 122)
	f("HMSG a | 99999999999999999999 q 12 30 \n", true, 32)
	f("LMSG a 0\r\n", true, 2)
	f("LMSG a 1x2\r\n", true, -1)
	f("LMSG a 99999999999999999999\r\n", true, -1)
	f("LS+ a q 5\r\n", false, 0)
}
