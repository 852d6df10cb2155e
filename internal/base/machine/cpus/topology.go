package cpus

import (
	"cmp"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
)

// cpusMax bounds the numbers of CPUs. It is the largest NR_CPUS of Linux.
const cpusMax = 8192

// Core is a physical core.
type Core struct {
	Node int
	CPUs []int // those that are allowed, ascending; at least one
}

// Cores returns the cores of the allowed CPUs, ordered by node and by first CPU. root contains the folder sys.
func Cores(root fs.FS, allowed []int) []Core {
	read := func(format string, n int) []int {
		text, _ := fs.ReadFile(root, "sys/devices/system/"+fmt.Sprintf(format, n))
		return parse(string(text))
	}
	nodeOf := map[int]int{}
	entries, _ := fs.ReadDir(root, "sys/devices/system/node")
	for _, entry := range entries {
		if node, err := strconv.Atoi(strings.TrimPrefix(entry.Name(), "node")); err == nil {
			for _, cpu := range read("node/node%d/cpulist", node) {
				nodeOf[cpu] = node
			}
		}
	}
	var cores []Core
	coreOf := map[int]int{} // index into cores
	for _, cpu := range slices.Sorted(slices.Values(allowed)) {
		if i, known := coreOf[cpu]; known {
			cores[i].CPUs = append(cores[i].CPUs, cpu)
			continue
		}
		for _, sibling := range read("cpu/cpu%d/topology/thread_siblings_list", cpu) {
			coreOf[sibling] = len(cores)
		}
		cores = append(cores, Core{Node: nodeOf[cpu], CPUs: []int{cpu}})
	}
	slices.SortStableFunc(cores, func(a, b Core) int { return cmp.Compare(a.Node, b.Node) })
	return cores
}

// parse reads a list of the kernel, such as "0-3,8". It returns nil if the text is no such list.
func parse(text string) (list []int) {
	for part := range strings.SplitSeq(strings.TrimSpace(text), ",") {
		low, high, _ := strings.Cut(part, "-")
		first, errFirst := strconv.Atoi(low)
		last, errLast := strconv.Atoi(cmp.Or(high, low))
		if errFirst != nil || errLast != nil {
			return nil
		}
		for cpu := first; cpu <= min(last, cpusMax-1); cpu++ {
			list = append(list, cpu)
		}
	}
	return list
}

// Format writes a list as the kernel does, but keeps its order.
func Format(list []int) string {
	var parts []string
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n] == list[n-1]+1 {
			n++
		}
		part := strconv.Itoa(list[0])
		if n > 1 {
			part += "-" + strconv.Itoa(list[n-1])
		}
		parts = append(parts, part)
		list = list[n:]
	}
	return strings.Join(parts, ",")
}
