package bench

import (
	"fmt"
	"slices"
	"strconv"

	"peregrine/internal/base/machine/probe"
)

// placement gives the server one CPU and the generator another one.
type placement struct {
	server, clients int
	allowed         []int  // the generator's CPUs before
	note            string // for reports
}

// placeApart chooses the first of the server's CPUs and the last other CPU of the generator.
// Without serverCPUs, the server may use the generator's CPUs.
func placeApart(serverCPUs []int) (placement, error) {
	allowed, err := probe.AllowedCPUs()
	if err != nil {
		return placement{}, fmt.Errorf("%w: %w", ErrSkipped, err)
	}
	p := placement{server: slices.Concat(serverCPUs, allowed)[0], allowed: allowed}
	for _, cpu := range slices.Backward(allowed) {
		if cpu != p.server {
			p.clients = cpu
			p.note = fmt.Sprintf(
				"Peregrine with --loops 1 --pin-cpus %d --busy-poll always, and its clients on CPU %d; nats-server and its clients on all CPUs",
				p.server, p.clients)
			return p, nil
		}
	}
	return placement{}, fmt.Errorf("%w: server and clients need a CPU each, but there is only CPU %d", ErrSkipped, p.server)
}

// pin puts Peregrine's only loop on the server's CPU and makes it poll. nats-server has no
// such flags, and is fastest where the system places it.
func (p placement) pin(c Command) Command {
	if c.Peregrine {
		c.Args = slices.Concat(c.Args, []string{"--loops", "1", "--pin-cpus", strconv.Itoa(p.server), "--busy-poll", "always"})
	}
	return c
}
