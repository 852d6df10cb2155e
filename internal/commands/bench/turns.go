package bench

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"strconv"
	"time"
)

// watchTurns makes a Peregrine server serve its monitoring pages on a free port.
func (c Command) watchTurns() (Command, string) {
	if !c.Peregrine {
		return c, ""
	}
	port, err := freePort()
	if err != nil {
		return c, ""
	}
	at := strconv.Itoa(port)
	c.Args = append([]string{"-m", at}, c.Args...)
	return c, net.JoinHostPort("127.0.0.1", at)
}

// longTurn is the CPU time that no turn of a loop should take.
const longTurn = 2 * time.Millisecond

// turnTimes adds the longest turn of the server's loops to v, and the number of turns that took
// longTurn or more, if the pages at address tell it.
func turnTimes(ctx context.Context, address string, v Values) {
	if address == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/varz", nil)
	if err != nil {
		return
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return
	}
	defer answer.Body.Close()
	var page struct {
		Peregrine struct {
			LongestTurn time.Duration `json:"longest_turn"`
			Loops       []struct {
				Times []struct {
					Below time.Duration `json:"below"` // 0: no limit
					Turns int64         `json:"turns"`
				} `json:"turn_times"`
			} `json:"loops"`
		} `json:"peregrine"`
	}
	if json.NewDecoder(answer.Body).Decode(&page) != nil || page.Peregrine.LongestTurn == 0 {
		return
	}
	v["longest_turn_us"] = float64(page.Peregrine.LongestTurn) / 1e3
	long := int64(0)
	for _, l := range page.Peregrine.Loops {
		for _, class := range l.Times {
			if class.Below == 0 || class.Below > longTurn {
				long += class.Turns
			}
		}
	}
	v["long_turns"] = float64(long)
}
