package dashboard

import (
	"context"
	"slices"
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
	Findings  []finding      `json:"findings"` // of the whole cluster
}

// affectedShown is the number of a finding's streams and consumers in a status. The table "affected" has all.
const affectedShown = 8

type finding struct {
	survey.Finding
	Count int `json:"count"` // of Affected before it was cut
}

// peer is another server of the cluster.
type peer struct {
	survey.MemberStatus
	Routes  int           `json:"routes"`
	RTT     time.Duration `json:"rtt"`
	Pending int64         `json:"pending"`
	Offline bool          `json:"offline"` // for JetStream, which may be so although its routes are open
	survey.Traffic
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
}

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
		sum.Leaders = r.Led
	}
	for i := range js.Streams {
		s := &js.Streams[i]
		if !s.Follows {
			sum.Led++
		}
		sum.Consumers += len(s.Consumers)
		sum.Msgs += s.Msgs
		for k := range s.Consumers {
			sum.Lag += s.Consumers[k].Lag()
			if s.Consumers[k].Stalled() {
				sum.Stalled++
			}
		}
	}
	return sum
}

func (h *handler) status(ctx context.Context) *status {
	r := h.board.Check(ctx, surveyAge)
	s := &status{Server: r.Server, JetStream: sumUp(r.Streams), Peers: []peer{}, Links: len(r.Server.Links), Findings: []finding{}}
	for _, f := range r.Status.Findings {
		count := len(f.Affected)
		f.Affected = f.Affected[:min(count, affectedShown)]
		s.Findings = append(s.Findings, finding{f, count})
	}
	var offline []string
	if js := s.JetStream; js != nil && js.Meta != nil {
		offline = js.Meta.Offline()
	}
	for _, m := range r.Status.Members {
		if m.Name != r.Server.Name {
			p := peer{MemberStatus: m, Offline: slices.Contains(offline, m.Name)}
			p.addRoutes(r.Server.Links)
			s.Peers = append(s.Peers, p)
		}
	}
	return s
}

func (p *peer) addRoutes(links []survey.Link) {
	for _, l := range links {
		if l.Kind == survey.Route && sample.Text(l.Remote) == p.Name {
			p.Routes++
			p.RTT = max(p.RTT, l.RTT)
			p.Pending += l.Pending
			p.Add(l.Traffic)
		}
	}
}
