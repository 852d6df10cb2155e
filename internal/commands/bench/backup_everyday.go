package bench

import (
	"context"
	crand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/formats/backuprepo"
)

const backupStreams = 100

// backupBesideLoad runs the same load on two clusters in a random order. One of them backs up to the folder.
func (b *Bench) backupBesideLoad(ctx context.Context, s *Scenario, c Command, o Options, repositoryDir string) (Result, error) {
	every := max(o.shortened(10*time.Second).Round(time.Second), time.Second)
	var results [2]Result
	for _, i := range rand.Perm(2) {
		one := Scenario{Name: s.Name, Group: groupBackup, Config: []string{"", backupConfig(repositoryDir, every, time.Hour)}[i]}
		one.run = func(r *run) error {
			return withQueue(r, func(q *queue) error {
				l := &backupLoad{day: &day{queue: q, waits: newHistogram()}, repositoryDir: repositoryDir, every: every}
				l.prepare()
				[]func(){l.without, l.with}[i]()
				return nil
			})
		}
		var err error
		if results[i], err = b.onceReplicated(ctx, &one, c, o); err != nil {
			return Result{}, err
		}
	}
	plain, v := results[0].Values, results[1].Values
	v["plain_cpu_us"] = plain["cpu_us_per_msg"]
	v["backup_cpu_factor"] = v["cpu_us_per_msg"] / plain["cpu_us_per_msg"]
	v["backup_p99_factor"] = v["lat_p99_us"] / plain["lat_p99_us"]
	return results[1], nil
}

// backupLoad is the run on one of these clusters.
type backupLoad struct {
	*day
	repositoryDir string
	every         time.Duration
	published     atomic.Int64 // bytes of subjects and payloads
}

func (l *backupLoad) prepare() {
	for i := range backupStreams {
		l.stream(jetstream.StreamConfig{Name: numberedStream(i)})
	}
	l.addCallers(1500, func(i int) func() error {
		js := l.client(i)
		payload := make([]byte, everydayPayload)
		return l.timed(func() error {
			subject := numberedStream(rand.IntN(backupStreams))
			crand.Read(payload)
			l.published.Add(int64(len(subject) + len(payload)))
			_, err := js.Publish(l.ctx, subject, payload)
			return err
		})
	})
}

func (l *backupLoad) without() {
	l.Duration = l.every
	l.measureCallers()
}

// with begins and ends its measurement just before a round. Rounds are aligned with the clock.
func (l *backupLoad) with() {
	now, every := time.Duration(time.Now().UnixNano()), l.every
	_, err := l.callFor(3*l.Warmup + every - (now+3*l.Warmup+every/20)%every)
	l.check(err)
	l.Duration, l.Warmup = backupIntervals*every, 0
	start := time.Now()
	l.measureCallers()

	const victim = clusterSize - 1
	killed := time.Now()
	l.check(l.target.members[victim].cmd.Process.Signal(os.Kill))
	l.target.members = l.target.members[:victim]
	c := l.awaitPoints()
	for _, list := range c.Streams {
		for i := 1; i < len(list); i++ {
			metric := "age_factor"
			stored := l.storedAt(list[i])
			if stored.After(killed) {
				metric = "kill_age_factor"
			}
			if list[i-1].Time > start.UnixNano() { // the stream has been busy since that point
				l.values[metric] = max(l.values[metric], float64(stored.UnixNano()-list[i-1].Time)/float64(every))
			}
		}
	}
	sent, err := folderBytes(l.repositoryDir)
	l.check(err)
	l.values["sent_factor"] = float64(sent) / float64(l.published.Load())
}

// awaitPoints returns a catalog that has every message of the load.
func (l *backupLoad) awaitPoints() *backuprepo.Catalog {
	for end := time.Now().Add(l.Patience); ; l.check(l.pause(backupPoll)) {
		c, err := readCatalog(l.ctx, l.repositoryDir)
		l.check(err)
		var bytes int64
		for key, list := range c.Streams {
			bytes += int64(list[len(list)-1].Msgs) * int64(len(key.Name)+everydayPayload)
		}
		if bytes == l.published.Load() {
			return c
		} else if time.Now().After(end) {
			l.check(wrong("the backup has messages of %d bytes instead of %d", bytes, l.published.Load()))
		}
	}
}

// storedAt returns the time from which the repository has had a point.
func (l *backupLoad) storedAt(p *backuprepo.Point) time.Time {
	entries, err := os.ReadDir(filepath.Join(l.repositoryDir, "points"))
	l.check(err)
	for _, e := range entries {
		if is, _ := filepath.Match(fmt.Sprintf("index-%016x-%016x-*", p.Writer, p.Round), e.Name()); is {
			info, err := e.Info()
			l.check(err)
			return info.ModTime()
		}
	}
	l.check(wrong("no index has point %d of %s", p.Number, p.Key))
	return time.Time{}
}
