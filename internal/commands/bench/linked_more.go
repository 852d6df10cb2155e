package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"
)

// joinPause is between two questions to the new server about what it knows. Each answer takes time from its work.
const joinPause = 20 * time.Millisecond

// joining measures how long a new server of the cluster needs to know all subscriptions of the first one.
type joining struct{ subs int }

func (j joining) run(r *run) error {
	const conns, batch = 20, 1000
	for c := range conns {
		subscriber, err := r.dial()
		if err != nil {
			return err
		}
		var lines []byte
		for n := range j.subs / conns {
			lines = fmt.Appendf(lines, "SUB join.%d.%d %d\r\n", c, n, n)
			if n%batch == batch-1 {
				if err := subscriber.roundTrip(lines); err != nil {
					return err
				}
				lines = lines[:0]
			}
		}
		if err := r.watch(subscriber, &frames{}); err != nil {
			return err
		}
	}
	port, err := freePort()
	if err != nil {
		return err
	}
	begin := time.Now()
	far, err := r.target.join(r.ctx, "-m", strconv.Itoa(port))
	if err != nil {
		return err
	}
	defer far.stop()
	for deadline := begin.Add(time.Minute); ; {
		heard, err := heardInterest(r.ctx, webAddress(port))
		if err == nil && heard >= int64(j.subs) {
			r.values["start_s"] = time.Since(begin).Seconds()
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%w: the new server knows %d of %d subscriptions", errSilent, heard, j.subs)
		}
		if err := r.pause(joinPause); err != nil {
			return err
		}
	}
}

// heardInterest returns how much interest a server has heard over its routes.
func heardInterest(ctx context.Context, address string) (n int64, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/routez", nil)
	if err != nil {
		return 0, err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	var page struct {
		Routes []struct {
			Subscriptions int64 `json:"subscriptions"`
		} `json:"routes"`
	}
	err = json.NewDecoder(answer.Body).Decode(&page)
	for _, route := range page.Routes {
		n += route.Subscriptions
	}
	return n, err
}

// idleLeafs measures the resident memory of links to leaf nodes that say nothing.
type idleLeafs struct{ links int }

func (i idleLeafs) run(r *run) error {
	if r.target.PID == 0 {
		return ErrNeedsProcess
	}
	if err := r.allowFiles(i.links); err != nil {
		return err
	}
	open := make([]net.Conn, 0, i.links)
	defer func() {
		for _, c := range open {
			c.Close()
		}
	}()
	link := func(n int) error {
		c, err := dialLeaf(r.target.leafs, n, r.Patience)
		if err == nil {
			open = append(open, c)
		}
		return err
	}
	if err := link(0); err != nil {
		return err
	}
	before, err := r.settledMemory()
	if err != nil {
		return err
	}
	for n := range i.links {
		if err := link(n + 1); err != nil {
			return err
		}
	}
	after, err := r.settledMemory()
	if err != nil {
		return err
	}
	r.recordGrowth("kib_per_conn", before, after, float64(i.links))
	r.recordMemory()
	return nil
}

// dialLeaf connects as leaf node number n, with one subscription.
func dialLeaf(address string, n int, patience time.Duration) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", address, patience)
	if err != nil {
		return nil, err
	}
	_ = c.SetDeadline(time.Now().Add(patience))
	in := bufio.NewReaderSize(c, 4<<10)
	_, err = in.ReadString('\n') // INFO
	if err == nil {
		_, err = fmt.Fprintf(c,
			"CONNECT {\"name\":\"leaf%d\",\"server_id\":\"LEAF%[1]d\",\"version\":\"2.15.4\",\"headers\":true,\"protocol\":3,"+
				"\"remote_account\":\"$G\"}\r\n"+
				"LS+ leaf.%[1]d\r\nPING\r\n", n)
	}
	for line := ""; err == nil && line != "PONG\r\n"; {
		line, err = in.ReadString('\n')
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("leaf node %d: %w", n, err)
	}
	return c, c.SetDeadline(time.Time{})
}
