package delivery

import (
	"testing"

	"peregrine/internal/seams/peers"
)

func TestMessageTakesOneWayIntoAStream(t *testing.T) {
	for _, test := range []struct {
		name          string
		leaderName    string
		leaderID      uint64
		captured, led int
	}{
		{"same stream", "S", 35, 1, 0},
		{"recreated stream", "S", 36, 0, 1},
		{"deleted stream", "S", 34, 1, 1},
		{"other stream", "T", 36, 1, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := newHouse(t)
			listen := func(role StreamRole, name string, id uint64) *stream {
				s := new(stream)
				l, err := ListenForStream(h.accounts["A"], "x", peers.Tag(peers.PublishTag, name, id, 0), role, false, s)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(l.Close)
				return s
			}
			capture := listen(StreamCapture, "S", 35)
			leader := listen(StreamLeader, test.leaderName, test.leaderID)
			p := h.connect("A")
			p.send("PUB x 0\r\n\r\n")
			p.sync()
			captured, _, _ := capture.state()
			led, _, _ := leader.state()
			if len(captured) != test.captured || len(led) != test.led {
				t.Errorf("the capture has %d messages, and the leader %d", len(captured), len(led))
			}
		})
	}
}
