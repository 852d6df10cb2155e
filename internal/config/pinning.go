package config

import (
	"slices"
	"strings"

	"peregrine/internal/config/grammar"
)

// AutoCPUs is the only element of Peregrine.PinCPUs for "auto", which leaves the choice of CPUs to the server.
const AutoCPUs = -1

// autoList is the value of pin_cpus for "auto". It can be assigned to a []int, and is shown as the word.
type autoList []int

func (autoList) String() string { return "auto" }

const (
	kindCPUs  = "string or list of integers"
	rangeCPUs = `CPU numbers, as "0,2-5" or [0, 2, 3]`
)

var (
	pinCPUsOption = custom("pin_cpus", kindCPUs,
		func(r *reader, k key, p *Peregrine) { p.PinCPUs = readCPUs(r, k, "pin_cpus", parseLoopCPUs) }, loopCPUs,
		Spec{Unset: "not pinned", Range: rangeCPUs + "; or `auto`", Use: "PinCPUs",
			Flag: commandFlag(LoopFlags, "pin-cpus", "<list>", "Pin loops to CPUs, e.g. 0,2-5, or auto (default: not pinned)"),
			Doc:  "CPUs to pin event loops to, one each. `auto` also pins shards and link loops. See [tuning.md](tuning.md#pinning)."})
	pinLinksOption = custom("pin_links", kindCPUs,
		func(r *reader, k key, p *Peregrine) { p.PinLinks = readCPUs(r, k, "pin_links", ParseCPUs) },
		func(p *Peregrine) any { return p.PinLinks },
		Spec{Unset: "not pinned", Range: rangeCPUs, Use: "PinLinks",
			Flag: commandFlag(LoopFlags, "pin-links", "<list>", "Pin server-to-server loops to CPUs, one each"),
			Doc:  "CPUs to pin the `cluster_loops` to, one each."})
	shardsOption = bounded(integer("shards", func(p *Peregrine) *int { return &p.Shards },
		Spec{Unset: "one for each usable CPU", Range: "0 to 256",
			Flag: commandFlag(LoopFlags, "shards", "<number>", "Number of JetStream shards (default: one per CPU)"),
			Doc:  "Number of JetStream shards. Each stream runs on one shard."}), 0, 256)
	pinShardsOption = custom("pin_shards", kindCPUs,
		func(r *reader, k key, p *Peregrine) { p.PinShards = readCPUs(r, k, "pin_shards", ParseCPUs) },
		func(p *Peregrine) any { return p.PinShards },
		Spec{Unset: "not pinned", Range: rangeCPUs, Use: "PinShards",
			Flag: commandFlag(LoopFlags, "pin-shards", "<list>", "Pin shards to CPUs, one each"),
			Doc:  "CPUs to pin shards to, one each."})
)

func loopCPUs(p *Peregrine) any {
	if slices.Equal(p.PinCPUs, []int{AutoCPUs}) {
		return autoList(p.PinCPUs)
	}
	return p.PinCPUs
}

func parseLoopCPUs(text string) ([]int, error) {
	if strings.EqualFold(text, "auto") {
		return []int{AutoCPUs}, nil
	}
	return ParseCPUs(text)
}

// readCPUs returns the CPUs of the option name, or nil after an error. parse reads a string.
func readCPUs(r *reader, k key, name string, parse func(string) ([]int, error)) (cpus []int) {
	list := k.List
	switch k.Kind {
	case grammar.String:
		cpus, err := parse(k.Str)
		if err != nil {
			r.errorf(k.Value, "%s: %v", name, err)
		}
		return cpus
	case grammar.Int:
		list = []*grammar.Value{k.Value}
	case grammar.List:
	default:
		r.errorf(k.Value, "%s: expected a string or a list, got %s", name, k.Kind)
		return nil
	}
	for _, e := range list {
		if e.Kind != grammar.Int || e.Int < 0 || e.Int > cpuMax || slices.Contains(cpus, int(e.Int)) {
			r.errorf(e, "%s: %v is not the number of one more CPU", name, e)
			return nil
		}
		cpus = append(cpus, int(e.Int))
	}
	return cpus
}
