package codec

import (
	"fmt"
	"strings"
	"testing"
)

// A canonical line takes the vector scan, and one with a tab the tolerant grammar. Both give the same message.
func TestLinkMessagesOfAnyLength(t *testing.T) {
	parse := func(line string) string {
		var f LinkFrame
		p := LinkParser{Dialect: Route}
		n, err := p.Next([]byte(line+"\r\n0123456789abcdef\r\n"+strings.Repeat("PING\r\n", 25)), &f)
		return fmt.Sprintf("%d %t %v %d %d %q", n, err == nil, f.Op, f.HeaderLen, f.Size,
			[][]byte{f.Origin, f.Account, f.Subject, f.Reply, f.Groups, f.HdrToken, f.SizeToken, f.Payload})
	}
	for length := 1; length < 140; length++ {
		for _, verb := range []string{"RMSG A", "HMSG A", "LMSG origin A"} {
			for _, rest := range []string{"16", "12 16", "0 16", "17 16", "r 16", "r 12 016", "| q 16", "+ r q 16", "r s 16"} {
				line := verb + " " + strings.Repeat("s", length) + " " + rest
				if got, want := parse(line), parse(strings.Replace(line, "s ", "s\t", 1)); got != want {
					t.Fatalf("%q is %s, but with a tab %s", line, got, want)
				}
			}
		}
	}
}
