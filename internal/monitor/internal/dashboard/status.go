package dashboard

import (
	"context"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// status is the body of api/status.
type status struct {
	Server    *survey.Server `json:"server"`
	JetStream *jetStream     `json:"jetstream"` // nil if JetStream is off or has not answered yet
	Peers     []peer         `json:"peers"`
	Links     int            `json:"links"`
	Findings  []finding      `json:"findings"` // the critical ones first
}

// jetStream has the sums of a survey of JetStream.
type jetStream struct {
	At         time.Time      `json:"at"`
	Streams    int            `json:"streams"`
	Consumers  int            `json:"consumers"`
	Msgs       uint64         `json:"msgs"`
	Lag        uint64         `json:"lag"`
	Stalled    int            `json:"stalled"`
	Memory     int64          `json:"memory"`
	MemoryMax  int64          `json:"memory_max"`
	Storage    int64          `json:"storage"`
	StorageMax int64          `json:"storage_max"`
	Disk       *survey.Disk   `json:"disk"`
	Backup     *survey.Backup `json:"backup,omitempty"`
	Log        survey.Log     `json:"log"`
	Meta       *survey.Meta   `json:"meta"` // nil without a cluster
	Led        int            `json:"led"`  // streams that this server leads
	Elections  uint64         `json:"elections"`
	Repairs    uint64         `json:"repairs"`
	Leaders    map[string]int `json:"leaders,omitempty"` // streams by the name of their leader

	worst   consumerRow    // the stalled consumer with the largest lag
	stuck   consumerRow    // has the key that has waited for the longest time, which is its field stalled
	refused []consumerRow  // their targets refuse dead letters
	failing []sourceRow    // have an error
	largest *survey.Stream // of those in files; nil if there is none
	silent  *survey.Stream // a stream whose origin does not answer; nil if there is none

	leaderless []string
	degraded   []*survey.Stream
}

// originSilence is the time after which an origin counts as lost. It sends a heartbeat every second.
const originSilence = 30 * time.Second

func sumUp(r sample.Result[*survey.JetStream]) *jetStream {
	js := r.Value
	if js == nil {
		return nil
	}
	sum := &jetStream{
		At: r.At, Streams: len(js.Streams), Memory: js.Memory, MemoryMax: js.MemoryMax, Storage: js.Storage, StorageMax: js.StorageMax,
		Disk: js.Disk, Log: js.Log, Backup: js.Backup,
	}
	if r := js.Replication; r != nil {
		sum.Meta = r.Meta
		sum.Elections = r.Elections
		sum.Repairs = r.Repairs
		sum.leaderless = r.Leaderless
		sum.Leaders = r.Led
	}
	for i := range js.Streams {
		s := &js.Streams[i]
		if !s.Follows {
			sum.Led++
		}
		if s.Degraded() {
			sum.degraded = append(sum.degraded, s)
		}
		sum.Consumers += len(s.Consumers)
		sum.Msgs += s.Msgs
		if !s.InMemory && (sum.largest == nil || s.Bytes > sum.largest.Bytes) {
			sum.largest = s
		}
		for k := range s.Origins {
			if o := &s.Origins[k]; o.Error != "" {
				sum.failing = append(sum.failing, sourceRow{o, s})
			} else if o.Silent >= originSilence {
				sum.silent = s
			}
		}
		for k := range s.Consumers {
			c := &s.Consumers[k]
			sum.Lag += c.Lag()
			if c.Queue != nil {
				sum.addQueue(consumerRow{c, s, r.At.Sub(time.Unix(0, c.Queue.StuckSince))})
			}
			if d := sample.Stalled(c, r.At); d > 0 {
				if sum.Stalled++; sum.Stalled == 1 || c.Lag() > sum.worst.Lag() {
					sum.worst = consumerRow{c, s, d}
				}
			}
		}
	}
	return sum
}

func (h *handler) status(ctx context.Context) *status {
	open := h.sampler.Open(ctx, surveyAge)
	js := h.sampler.Streams(ctx, surveyAge)
	server := h.sampler.Server()
	c := &checkup{server: server, conns: open.Value, jetStream: sumUp(js), loopsOverdue: open.Overdue, shardsOverdue: js.Overdue}
	c.changes = h.observer.observe(server)
	if js := c.jetStream; js != nil {
		c.peers = withOffline(c.peers, js.Meta, js.At)
	}
	return &status{Server: server, JetStream: c.jetStream, Peers: c.peers, Links: len(server.Links), Findings: c.run()}
}

// addQueue notes a consumer with order by key or dead letters.
func (js *jetStream) addQueue(c consumerRow) {
	if c.Queue.StuckKey != "" && !c.Paused && c.stalled > js.stuck.stalled {
		js.stuck = c
	}
	if c.Queue.Refusal != "" {
		js.refused = append(js.refused, c)
	}
}
