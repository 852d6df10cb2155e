package bench

import (
	"fmt"
	"time"

	"peregrine/internal/base/machine/probe"
)

// snapshot holds the counters of one moment.
type snapshot struct {
	at       time.Time
	server   probe.CPU
	exact    time.Duration // the server's CPU time without rounding
	self     probe.CPU
	machine  time.Duration // CPU time of all processes; 0: unknown
	progress []uint64
}

func (r *run) snapshot(flows []*flow) (snapshot, error) {
	s := snapshot{at: time.Now(), self: selfCPU()}
	if r.target.PID != 0 {
		var err error
		if s.server, err = r.target.cpu(); err != nil {
			return s, err
		}
		s.exact = r.target.exactCPU(s.server)
		m, _ := probe.ReadMachine()
		s.machine = m.Busy
	}
	for _, f := range flows {
		s.progress = append(s.progress, f.got.Load())
	}
	return s, nil
}

// exactCPU returns the CPU time of all servers without rounding. On a system
// without such a clock it returns the sum of rounded.
func (t *Target) exactCPU(rounded probe.CPU) (all time.Duration) {
	for _, pid := range t.pids() {
		one, err := probe.ExactCPU(pid)
		if err != nil {
			return rounded.Total()
		}
		all += one
	}
	return all
}

// span is the difference of two snapshots.
type span struct {
	wall   time.Duration
	server probe.CPU
	exact  time.Duration // the sum of server without rounding
	self   probe.CPU
	others time.Duration // CPU time of processes other than server and generator
	got    []uint64      // by flow
}

func (a snapshot) until(b snapshot) span {
	s := span{wall: b.at.Sub(a.at), server: b.server.Minus(a.server), exact: b.exact - a.exact, self: b.self.Minus(a.self)}
	s.others = max(0, b.machine-a.machine-s.exact-s.self.Total())
	for i := range a.progress {
		s.got = append(s.got, b.progress[i]-a.progress[i])
	}
	return s
}

func (s span) total() (n uint64) {
	for _, g := range s.got {
		n += g
	}
	return n
}

// measure measures flows for the duration d.
func (r *run) measure(d time.Duration, flows ...*flow) (span, error) {
	if r.bounded {
		return r.measureBound(func() error { return r.observe(d, flows) }, flows...)
	}
	if r.metered {
		return r.phase(func() error { return r.observe(d, flows) }, flows...)
	}
	return r.withPrivatePeak(func() error { return r.observe(d, flows) }, flows...)
}

// measureWarm measures flows after the warm-up.
func (r *run) measureWarm(flows ...*flow) (span, error) {
	if err := r.pause(r.Warmup); err != nil {
		return span{}, err
	}
	return r.measure(r.Duration, flows...)
}

// measureRate records the rate of a load that has begun, and waits for its end.
func (r *run) measureRate(f *flow, frameBytes int) error {
	seen, err := r.measureWarm(f)
	if err != nil {
		return err
	}
	r.record(seen, float64(seen.total()), frameBytes)
	return r.settle(f)
}

// withPrivatePeak is across, and also samples the server's private memory, of which the kernel keeps no peak.
func (r *run) withPrivatePeak(work func() error, flows ...*flow) (span, error) {
	if r.target.PID != 0 {
		peaks := samplePrivateMemory(r.target.PID)
		defer func() { r.privatePeak = peaks()[0] }()
	}
	return r.across(work, flows...)
}

// across measures flows and processes while work runs.
func (r *run) across(work func() error, flows ...*flow) (span, error) {
	before, err := r.snapshot(flows)
	if err != nil {
		return span{}, err
	}
	if err := work(); err != nil {
		return span{}, err
	}
	after, err := r.snapshot(flows)
	return before.until(after), err
}

// observe waits for d. It fails if nothing arrives for as long as the server may
// stay silent; publishers alone would not notice, because they may be waiting for
// room in the window instead of the server's socket. It counts its checks instead
// of the time, so time in which the generator itself was stopped does not count.
func (r *run) observe(d time.Duration, flows []*flow) error {
	const looks = 8
	end := time.Now().Add(d)
	var last uint64
	for silent := 0; ; {
		left := time.Until(end)
		if left <= 0 {
			return nil
		}
		if err := r.pause(min(left, r.Patience/looks)); err != nil {
			return err
		}
		var got uint64
		for _, f := range flows {
			got += f.got.Load()
		}
		if silent++; got != last || len(flows) == 0 {
			last, silent = got, 0
		}
		if silent > looks {
			return fmt.Errorf("%w: nothing has arrived for %v", errSilent, r.Patience)
		}
	}
}

// record stores the figures that every loaded run has. messages is the number
// of messages handled in s.
func (r *run) record(s span, messages float64, frameBytes int) {
	sec := s.wall.Seconds()
	v := r.values
	v["msgs_per_s"] = messages / sec
	if frameBytes > 0 {
		v["mb_per_s"] = messages * float64(frameBytes) / sec / 1e6
	}
	r.recordShares(s)
	r.recordMemory()
	if r.target.PID == 0 || messages == 0 {
		return
	}
	micros := func(d time.Duration) float64 { return float64(d) / 1e3 / messages }
	v["cpu_us_per_msg"] = micros(s.exact)
	v["cpu_user_us_per_msg"] = micros(s.server.User)
	v["cpu_sys_us_per_msg"] = micros(s.server.Sys)
	if cpu := s.exact.Seconds(); cpu > 0 {
		v["msgs_per_cpu_s"] = messages / cpu
	}
}

// recordShares stores the CPU time that server, generator and other processes
// used.
func (r *run) recordShares(s span) {
	sec := s.wall.Seconds()
	r.values["generator_cores"] = s.self.Total().Seconds() / sec
	if r.target.PID != 0 {
		r.values["server_cores"] = s.exact.Seconds() / sec
		r.values[othersCores] = s.others.Seconds() / sec
	}
}

func (r *run) recordMemory() {
	if r.target.PID == 0 {
		return
	}
	if _, peak, err := probe.ReadMemory(r.target.PID); err == nil {
		r.values["rss_peak_mb"] = float64(peak) / (1 << 20)
		r.values["own_peak_mb"] = float64(max(r.privatePeak, probe.ReadPrivateMemory(r.target.PID))) / (1 << 20)
	}
}
