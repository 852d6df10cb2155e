package storeimport

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A member of a cluster imports its own replicas, and records what it knew about the cluster. The servers compare their
// records when they start; see package joining.

// assignment returns the assignment of a stream, or nil.
func (c *conversion) assignment(p *plan) *natsstore.Assignment {
	if c.cluster == nil {
		return nil
	}
	return c.cluster.Streams[natsstore.StreamName{Account: p.Account, Name: p.Name}]
}

// addAbsentConsumers adds the durable consumers whose positions only other members have. So they exist even if those
// members never come.
func (c *conversion) addAbsentConsumers(p *plan) {
	a := c.assignment(p)
	if a == nil {
		return
	}
	stored := map[string]bool{}
	for _, consumer := range p.Consumers {
		stored[consumer.Name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(a.Consumers)) {
		if consumer := a.Consumers[name]; !stored[name] && consumer.Consumer["durable_name"] != nil {
			p.Consumers = append(p.Consumers, &natsstore.Consumer{Name: name, Dir: path.Join(p.Dir, "obs", name),
				Created: consumer.Created, Config: consumer.Consumer})
		}
	}
}

// planMember makes the record of a member.
func (c *conversion) planMember() error {
	cluster := c.cluster
	c.member = &storedir.Member{Term: cluster.Term, Index: cluster.Index, Servers: slices.Sorted(slices.Values(cluster.Servers)),
		Joined: cluster.Joined, AcceptLoss: c.AcceptLoss}
	if err := leaveOut(c.member, c.Without); err != nil {
		return err
	}
	plans := map[natsstore.StreamName]*plan{}
	for _, p := range c.plans {
		plans[natsstore.StreamName{Account: p.Account, Name: p.Name}] = p
		if c.assignment(p) == nil && p.produce == nil {
			c.note(p.Dir, "the cluster does not list this stream, so it is imported and not served")
		}
	}
	crashed := false
	for _, name := range slices.SortedFunc(maps.Keys(cluster.Streams), func(a, b natsstore.StreamName) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Name, b.Name))
	}) {
		a := cluster.Streams[name]
		var config struct{ Storage string }
		_ = json.Unmarshal(a.Stream, &config)
		if config.Storage == "memory" { // natsstore has read that JSON
			c.note(cluster.Dir, "the stream %q was in memory, and is not imported", name.Account+" > "+name.Name)
			continue
		}
		placed, err := c.place(name, a, plans[name])
		if err != nil {
			return err
		}
		for name, consumer := range a.Consumers {
			log, err := cluster.Log(consumer.Group.Name)
			if err != nil {
				return err
			}
			crashed = crashed || log.Crashed
			if placed.Copy != nil && log.Index > 0 {
				placed.Copy.Logs[name] = describeLog(log)
			}
		}
		c.member.Streams = append(c.member.Streams, placed)
	}
	if crashed {
		c.note(cluster.Dir,
			"nats-server did not stop regularly, so consumers may deliver messages again that were acknowledged in its last moments")
	}
	c.placeMQTT(plans)
	c.report.Member = true
	return nil
}

func describeLog(log natsstore.LogState) storedir.ConsumerLog {
	described := storedir.ConsumerLog{Last: log.Index, Period: periodOf(log)}
	if !log.Crashed { // otherwise the consumer's file may lack committed changes
		described.Committed = log.Committed()
	}
	return described
}

func periodOf(log natsstore.LogState) storedir.Period {
	begin, end := log.Period()
	return storedir.Period{Begin: begin, End: end}
}

// place describes one stream. p is nil if the member has no replica.
func (c *conversion) place(name natsstore.StreamName, a *natsstore.Assignment, p *plan) (*storedir.Placed, error) {
	placed := &storedir.Placed{Account: name.Account, Name: name.Name, Origin: "nats-server " + api.Hash(a.Sync), Servers: a.Group.Peers,
		Created: a.Created, Consumers: map[string]time.Time{}}
	for name, consumer := range a.Consumers {
		placed.Consumers[name] = consumer.Created
	}
	log, err := c.cluster.Log(a.Group.Name)
	if err != nil {
		return nil, err
	}
	var stored int64
	if p != nil {
		stored = p.LastTime
		placed.Copy = &storedir.Copy{Index: log.Index, Period: periodOf(log), Logs: map[string]storedir.ConsumerLog{}}
		p.copy = placed.Copy
		p.created = placed.Created
		for _, consumer := range p.consumers {
			if consumer.config != nil && consumer.unplaced {
				p.copy.Unplaced = append(p.copy.Unplaced, consumer.config.Name)
			}
		}
	}
	if !log.Crashed {
		return placed, nil
	}
	const advice = "Start the nats-server cluster again, wait until it is healthy, and stop it regularly. If the other members " +
		"have run longer and were stopped regularly, they have everything, and --accept-loss loses nothing"
	dir := path.Join(c.cluster.Dir, a.Group.Name)
	title := name.Account + " > " + name.Name
	if n, err := log.MessagesAfter(stored); err != nil {
		c.loss(dir, "nats-server did not stop regularly, and the raft log of the stream %q cannot be read: %v. %s", title, err, advice)
	} else if n > 0 {
		c.loss(dir, "nats-server did not stop regularly, and only the raft log has the last %d messages of the stream %q. %s", n, title, advice)
	}
	return placed, nil
}

// recordTime notes the time of a message in the record of a member. Messages arrive in the order of their sequences.
func (p *plan) recordTime(m *store.Message) {
	if p.copy == nil {
		return
	}
	if p.copy.First == 0 {
		p.copy.First = uint64(m.Seq)
		p.copy.FirstTime = m.Time
	}
	p.copy.NewestTime = max(p.copy.NewestTime, m.Time)
	if time.Unix(0, m.Time).Before(p.created) {
		p.copy.LastOld = uint64(m.Seq)
	} else if p.copy.FirstNew == 0 {
		p.copy.FirstNew = uint64(m.Seq)
	}
}

// placeMQTT places the converted MQTT sessions where nats-server had its own. Both converted streams of an account get
// the same rank, so that they come from the same member.
func (c *conversion) placeMQTT(plans map[natsstore.StreamName]*plan) {
	for _, sessions := range c.member.Streams {
		made := [...]string{"$MQTT_peregrine_sess", "$MQTT_peregrine_msgs"}
		of := func(stream string) natsstore.StreamName {
			return natsstore.StreamName{Account: sessions.Account, Name: stream}
		}
		if sessions.Name != "$MQTT_sess" || c.cluster.Streams[of(made[0])] != nil || c.cluster.Streams[of(made[1])] != nil {
			continue
		}
		rank := new(storedir.Copy)
		for _, stream := range []string{"$MQTT_sess", "$MQTT_msgs", "$MQTT_qos2in", "$MQTT_out"} {
			if p := plans[of(stream)]; p != nil {
				rank.Progress += p.Last
				for _, consumer := range p.consumers {
					rank.Index += uint64(consumer.state.AckFloor.Delivery)
				}
			} else if p := plans[of(made[0])]; p != nil && c.cluster.Streams[of(stream)] != nil {
				c.loss(p.Dir, "this member has the MQTT sessions without the stream %s. Move the MQTT streams to the same servers, and import again",
					stream)
			}
		}
		for _, stream := range made {
			placed := &storedir.Placed{Account: sessions.Account, Name: stream, Origin: sessions.Origin, Servers: sessions.Servers, Converted: true}
			if plans[of(stream)] != nil {
				placed.Copy = rank
			}
			c.member.Streams = append(c.member.Streams, placed)
		}
	}
}

// leaveOut adds servers to m.Without. It takes names and peer ids.
func leaveOut(m *storedir.Member, servers []string) error {
	known := slices.Clone(m.Servers)
	for _, s := range m.Streams {
		known = append(known, s.Servers...)
	}
	for _, server := range servers {
		peer := api.Hash(server)
		if slices.Contains(known, server) {
			peer = server
		} else if !slices.Contains(known, peer) {
			return fmt.Errorf("--without: the cluster had no server %q; the ids of its servers are %q", server, m.Servers)
		}
		if !slices.Contains(m.Without, peer) {
			m.Without = append(m.Without, peer)
		}
	}
	return nil
}

func writeMember(data vfs.FS, m *storedir.Member) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return vfs.WriteFile(data, storedir.MemberName, append(text, '\n'))
}

var errNoMember = errors.New("--without is for the folder of a member of a cluster")

// amends reports whether the options change the record of a finished import in the folder data.
func (o *Options) amends(data string) bool {
	_, err := os.Stat(filepath.Join(data, storedir.MemberName))
	return !o.Again && (len(o.Without) > 0 || (o.AcceptLoss && err == nil))
}

// amend applies Options.Without and Options.AcceptLoss to a finished import. The server reads the record only at its start.
func amend(o *Options, data string) error {
	disk, err := vfs.OpenDisk(data, vfs.DiskOptions{ReadOnly: o.DryRun})
	if err != nil {
		return err
	}
	m, err := storedir.ReadMember(disk)
	if m == nil {
		return cmp.Or(err, errNoMember)
	}
	m.AcceptLoss = m.AcceptLoss || o.AcceptLoss
	if err := leaveOut(m, o.Without); err != nil || o.DryRun {
		return err
	}
	if err := writeMember(disk, m); err != nil {
		return err
	}
	return machine.GiveTo(filepath.Join(data, storedir.MemberName), data)
}
