package server

import (
	"cmp"
	"fmt"
	"os"
	"reflect"
	"slices"

	"peregrine/internal/base/machine/cpus"
	"peregrine/internal/config"
	"peregrine/jetstream"
)

// layout holds the options that say how many loops and shards there are, and where they run.
type layout struct {
	loops, links, shards int
	pinned               cpus.Layout
}

func layoutOf(o *Options) layout {
	return layout{o.Loops, o.LinkLoops, o.Shards, cpus.Layout{Loops: o.PinCPUs, Links: o.PinLinks, Shards: o.PinShards}}
}

func (l layout) applyTo(o *Options) {
	o.Loops = l.loops
	o.LinkLoops = l.links
	o.Shards = l.shards
	o.PinCPUs = l.pinned.Loops
	o.PinLinks = l.pinned.Links
	o.PinShards = l.pinned.Shards
}

// automatic is the result of "pin_cpus: auto".
type automatic struct {
	asked, chosen layout
	cores         []cpus.Core
}

// keepLayout gives the options of a reload the automatic layout of the start, if they ask for the same. A new plan could
// differ, because a reload may add JetStream or the first link, and the allowed CPUs may have changed.
func (o *Options) keepLayout(old *Options) {
	if a := old.automatic; a != nil && reflect.DeepEqual(layoutOf(o), a.asked) {
		a.chosen.applyTo(o)
		o.automatic = a
	}
}

// completeLayout sets the numbers of loops and shards, and chooses or checks their CPUs.
func (o *Options) completeLayout() error {
	if o.Loops < 0 || o.Loops > loopsMax {
		return fmt.Errorf("loops must be between 1 and %d, not %d", loopsMax, o.Loops)
	}
	if o.Shards < 0 || o.Shards > jetstream.ShardsMax {
		return fmt.Errorf("shards must be between 1 and %d, not %d", jetstream.ShardsMax, o.Shards)
	}
	if slices.Equal(o.PinCPUs, []int{config.AutoCPUs}) {
		if err := o.planLayout(); err != nil {
			return fmt.Errorf("pin-cpus auto: %w", err)
		}
	}
	if err := cmp.Or(
		completePinned("pin-cpus", "loop", o.PinCPUs, &o.Loops),
		completePinned("pin-links", "link loop", o.PinLinks, &o.LinkLoops),
		completePinned("pin-shards", "shard", o.PinShards, &o.Shards),
	); err != nil {
		return err
	}
	o.Loops = cmp.Or(o.Loops, loopsDefault)
	o.LinkLoops = cmp.Or(o.LinkLoops, cpus.LinksFor(min(o.Loops, loopsDefault)))
	if !o.linked() {
		o.LinkLoops = 0
	}
	return nil
}

// completePinned checks the list of a flag, and makes its length the default of count.
func completePinned(flag, owner string, list []int, count *int) error {
	if len(list) == 0 {
		return nil
	}
	if *count = cmp.Or(*count, len(list)); *count != len(list) {
		return fmt.Errorf("%s names %d CPUs for %d %ss: one CPU a %s is needed", flag, len(list), *count, owner, owner)
	}
	for _, cpu := range list {
		if err := cpus.Check(cpu); err != nil {
			return fmt.Errorf("%s: %w", flag, err)
		}
	}
	return nil
}

// planLayout chooses CPUs for the loops, and for those links and shards that have no list of their own.
func (o *Options) planLayout() error {
	allowed, err := cpus.Allowed()
	if err != nil {
		return err
	}
	return o.planOn(cpus.Cores(os.DirFS("/"), allowed), cpuQuota)
}

func (o *Options) planOn(cores []cpus.Core, quota float64) error {
	a := &automatic{asked: layoutOf(o), cores: cores}
	w := cpus.Wish{Loops: cmp.Or(o.Loops, cpus.Any), Taken: slices.Concat(o.PinLinks, o.PinShards), Quota: quota, Most: loopsMax}
	if o.linked() && len(o.PinLinks) == 0 {
		w.Links = cmp.Or(o.LinkLoops, cpus.Any)
	}
	if o.JetStream != nil && len(o.PinShards) == 0 {
		w.Shards = cmp.Or(o.Shards, cpus.Any)
	}
	plan, err := cpus.Plan(cores, w)
	if err != nil {
		return err
	}
	o.PinCPUs = plan.Loops
	if w.Links != 0 {
		o.PinLinks = plan.Links
	}
	if w.Shards != 0 {
		o.PinShards = plan.Shards
	}
	a.chosen = layoutOf(o)
	o.automatic = a
	return nil
}

// pinned returns the CPUs of the owners that exist.
func (o *Options) pinned() cpus.Layout {
	l := layoutOf(o).pinned
	if o.LinkLoops == 0 {
		l.Links = nil
	}
	if o.JetStream == nil {
		l.Shards = nil
	}
	return l
}

// logLayout tells where loops and shards run.
func (o *Options) logLayout(log Logger) {
	p := o.pinned()
	for i, cpu := range p.Loops {
		log.Noticef("  Loop %d:   CPU %d", i, cpu)
	}
	if len(p.Loops) == 0 {
		log.Noticef("  Loops:    %d, not pinned", o.Loops)
	}
	for i, cpu := range p.Links {
		log.Noticef("  Loop %d:   CPU %d, for links", o.Loops+i, cpu)
	}
	for i, cpu := range p.Shards {
		log.Noticef("  Shard %d:  CPU %d", i, cpu)
	}
	if len(p.Shards) == 0 && o.JetStream != nil && o.Shards > 0 {
		log.Noticef("  Shards:   %d, not pinned", o.Shards)
	}
	all := slices.Concat(p.Loops, p.Links, p.Shards)
	if o.automatic != nil {
		logNodes(log, o.automatic.cores, all)
	}
	for i, cpu := range all[:len(p.Loops)+len(p.Links)] {
		if o.BusyPoll > 0 && slices.Contains(all[i+1:], cpu) {
			log.Warnf("A polling loop shares CPU %d with another loop or a shard, and delays that one: give each a CPU of its own", cpu)
		}
	}
}

// logNodes tells which of the used CPUs each NUMA node has.
func logNodes(log Logger, cores []cpus.Core, used []int) {
	var own []int
	count := 0
	for i, c := range cores {
		own = append(own, slices.DeleteFunc(slices.Clone(c.CPUs), func(cpu int) bool { return !slices.Contains(used, cpu) })...)
		count++
		if i+1 == len(cores) || cores[i+1].Node != c.Node {
			log.Noticef("  NUMA %d:   %d physical cores, pinned CPUs: %s", c.Node, count, cmp.Or(cpus.Format(own), "none"))
			own = nil
			count = 0
		}
	}
}

// LinkLoops returns how many of the last loops serve only links. Package jetstream asks its core for that.
func (j *jetStream) LinkLoops() int { return j.srv.options().LinkLoops }

// ShardCPUs returns a CPU for each shard, or nil. Package jetstream asks its core for them.
func (j *jetStream) ShardCPUs() []int { return j.srv.options().PinShards }
