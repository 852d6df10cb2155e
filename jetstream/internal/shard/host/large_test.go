package host_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/internal/shard/shardtest"
)

// The flood is larger than what the shard may collect for the log.
func TestAcknowledgementWaitsForNoFileOfAnotherStream(t *testing.T) {
	s := shardtest.New(t)
	flood := s.Create(s.NewStream("FLOOD", nil))
	quiet := s.Create(s.NewStream("QUIET", nil))
	s.Pass(10 * time.Second) // only a stream with a folder writes directly
	s.HoldFiles = true
	var held []string
	for i := 1; i <= 12; i++ {
		s.Publish(flood, "flood", strings.Repeat("x", 512<<10))
		held = append(held, fmt.Sprint("flood: ack ", i))
		s.Want()
		s.Publish(quiet, "quiet", "small")
		s.Want(fmt.Sprint("quiet: ack ", i))
	}
	s.HoldFiles = false
	s.Want(held...)
}
