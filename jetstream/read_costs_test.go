package jetstream

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// costSize is the size of the payloads in these tests. A chunk has about 120 of them.
const costSize = 1000

// eachFormat runs f with a cold stream of n messages in each format. In a stream that is not plain, each read decodes one chunk.
func eachFormat(t *testing.T, n int, subject func(seq int) int, f func(t *testing.T, c *coldCore, plain bool)) {
	for _, format := range []string{"plain", "s2", "encrypted"} {
		t.Run(fmt.Sprint(format, "-", n), func(t *testing.T) {
			var cfg api.StreamConfig
			if format == "s2" {
				cfg.Compression = api.CompressionS2
			}
			f(t, newColdCore(t, cfg, n, costSize, subject, func(o *Options) {
				if format == "encrypted" {
					o.Cipher, o.Key = store.AES, "the key of the test"
				}
			}), format == "plain")
		})
	}
}

// The cost of a pull of one message does not depend on the number of other consumers that are behind.
func TestCostOfSmallPulls(t *testing.T) {
	const each, taken = 200, 30
	for _, consumers := range []int{4, 40} {
		eachFormat(t, consumers*each, func(seq int) int { return (seq - 1) % consumers }, func(t *testing.T, c *coldCore, plain bool) {
			for i := range consumers {
				c.consumer(fmt.Sprint("C", i), fmt.Sprintf(`"ack_policy":"none","filter_subject":"s.%d"`, i))
			}
			pulls := consumers * taken
			reads, bytes := c.count(func() {
				for i := range pulls {
					c.pull(fmt.Sprint("C", i%consumers), costSize, []int{i + 1})
				}
			})
			// A read of a plain stream includes short gaps between its messages.
			if (plain && bytes > 20*pulls*costSize) || (!plain && reads > pulls/4) {
				t.Errorf("%d pulls took %d reads of %d bytes", pulls, reads, bytes)
			}
		})
	}
}

// Messages that are due again are read together, in any order.
func TestCostOfRedeliveries(t *testing.T) {
	for _, n := range []int{1000, 6000} {
		eachFormat(t, n, func(int) int { return 0 }, func(t *testing.T, c *coldCore, plain bool) {
			c.consumer("C", `"ack_policy":"explicit","max_ack_pending":-1,"ack_wait":3600000000000`)
			seqs := upTo(1, n)
			replies := c.pull("C", costSize, seqs)
			random := rand.New(rand.NewPCG(1, 2))
			for from := 0; from < n; from += 20 { // as twenty workers would return them
				random.Shuffle(20, func(i, j int) { seqs[from+i], seqs[from+j] = seqs[from+j], seqs[from+i] })
			}
			for _, seq := range seqs[:n-1] {
				c.publish(0, replies[seq-1], "", "-NAK")
			}
			c.ask(replies[seqs[n-1]-1], "-NAK")
			if reads, bytes := c.count(func() { c.pull("C", costSize, seqs) }); reads > n/20 || (plain && bytes > 2*n*costSize) {
				t.Errorf("%d redeliveries took %d reads of %d bytes", n, reads, bytes)
			}
		})
	}
}

// Gets decode a chunk about once, also in a stream that is much larger than its cache of recent chunks.
func TestCostOfGets(t *testing.T) {
	const gets = 900
	for _, n := range []int{2000, 12_000} {
		eachFormat(t, n, ownSubject, func(t *testing.T, c *coldCore, plain bool) {
			random := rand.New(rand.NewPCG(3, 4))
			reads, bytes := c.count(func() {
				for range gets {
					c.get(1+random.IntN(n), costSize)
				}
			})
			if (plain && bytes > 4*(n+gets)*costSize) || (!plain && reads > gets/2) {
				t.Errorf("%d gets took %d reads of %d bytes", gets, reads, bytes)
			}
		})
	}
}
