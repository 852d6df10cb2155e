//go:build overload && linux

package overload

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
)

// filteredVariable makes the test program run its arguments under a seccomp filter. Like systemd's @system-service, it
// ends the process for mincore and cachestat.
const filteredVariable = "OVERLOAD_FILTERED"

func init() {
	if os.Getenv(filteredVariable) == "" {
		return
	}
	runtime.LockOSThread() // the filter belongs to the thread that installs it
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_MINCORE, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_CACHESTAT, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_KILL_PROCESS},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		panic(errno)
	}
	panic(syscall.Exec(os.Args[1], os.Args[1:], os.Environ()))
}

const (
	stallTime = 2 * time.Second
	// A stream of stallMessages has a sealed block that is neither in the server's memory nor in the page cache.
	stallMessages, stallSize = 3200, 4000
)

// A streamWork is repeated while the disk stands still. Each has its own stream and stall, because a shard waits only for one of them.
type streamWork struct {
	name     string
	compress bool
	before   func(context.Context, jetstream.JetStream, jetstream.Stream) error // may be nil
	step     func(ctx context.Context, js jetstream.JetStream, s jetstream.Stream, i int) error
}

func publishStep(ctx context.Context, js jetstream.JetStream, s jetstream.Stream, _ int) error {
	_, err := js.Publish(ctx, s.CachedInfo().Config.Name, []byte("x"))
	return err
}

// getStep does not wait for its answers, so that many reads pile up.
func getStep(_ context.Context, js jetstream.JetStream, s jetstream.Stream, i int) error {
	return js.Conn().PublishRequest("$JS.API.DIRECT.GET."+s.CachedInfo().Config.Name, "nobody", fmt.Appendf(nil, `{"seq":%d}`, 1+i*37%2000))
}

func consumeStep(ctx context.Context, _ jetstream.JetStream, s jetstream.Stream, i int) error {
	state := s.CachedInfo().State
	start := state.FirstTime.Add(state.LastTime.Sub(state.FirstTime) / 100 * time.Duration(i*7%50))
	c, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &start})
	if err != nil {
		return err
	}
	m, err := c.Next(jetstream.FetchContext(ctx))
	if err != nil {
		return err
	}
	return m.DoubleAck(ctx)
}

var streamWorks = []streamWork{
	{name: "publishes", step: publishStep},
	{name: "gets", step: getStep},
	{name: "decoding", compress: true, step: getStep},
	{name: "consumers", step: consumeStep},
	{name: "deletes", step: func(ctx context.Context, _ jetstream.JetStream, s jetstream.Stream, i int) error {
		return s.SecureDeleteMsg(ctx, uint64(1+i*37%2000))
	}},
	{name: "expiry", before: func(ctx context.Context, js jetstream.JetStream, s jetstream.Stream) error {
		config := s.CachedInfo().Config
		config.MaxAge, config.Duplicates = time.Since(s.CachedInfo().State.FirstTime)+stallTime/2, stallTime/4
		_, err := js.UpdateStream(ctx, config)
		return err
	}, step: func(context.Context, jetstream.JetStream, jetstream.Stream, int) error { return nil }},
}

// Core messages go on while the disk stands still during each kind of stream work. The data directory is on a device whose image is
// on another file system of the test. Freezing that one stalls the device, and freezing the inner one stalls writes to its page cache.
func stalledDisk(t *testing.T) {
	for _, mode := range []struct {
		name, interval string
		filtered       bool
	}{{"always", "always", false}, {"interval", "2m", false}, {"seccomp", "2m", true}} {
		t.Run(mode.name, func(t *testing.T) {
			dir := t.TempDir()
			outer, inner, config := filepath.Join(dir, "outer"), filepath.Join(dir, "outer", "inner"), filepath.Join(dir, "conf")
			profiler := harness.FreePort(t)
			mountDisk(t, outer)
			mountDisk(t, inner)
			harness.Must(t, os.WriteFile(config, fmt.Appendf(nil, "listen: %q\nprof_port: %d\njetstream { store_dir: %q, sync_interval: %q }\n",
				"127.0.0.1:-1", profiler, inner, mode.interval), 0o600))
			command := []string{"env"}
			if mode.filtered {
				program, err := os.Executable()
				harness.Must(t, err)
				command = append(command, filteredVariable+"=1", program)
			}
			s := harness.Run(t, harness.Peregrine, append(command, harness.Binary(t, harness.Peregrine), "-c", config)...)
			s.Addr = s.Await(`Listening for client connections on (\S+:\d+)$`)[1]
			s.Await(`Server is ready$`)
			s.Monitor = fmt.Sprint("127.0.0.1:", profiler)
			harness.UndoAtEnd(t, `fsfreeze -u "$0" 2>/dev/null; fsfreeze -u "$1" 2>/dev/null; true`, outer, inner)
			js, err := jetstream.New(harness.Connect(t, s), jetstream.WithDefaultTimeout(harness.Patience))
			harness.Must(t, err)
			for _, w := range streamWorks {
				t.Run(w.name, func(t *testing.T) {
					stream := coldStream(t, js, w)
					atMost(t, "core delay in ms, stalled device", w.delayDuringStall(t, s, js, stream, outer, inner), 200)
					if w.name == "publishes" {
						atMost(t, "core delay in ms, frozen file system", w.delayDuringStall(t, s, js, stream, inner, inner), 200)
					}
					harness.Must(t, js.DeleteStream(t.Context(), w.name))
				})
			}
		})
	}
}

func coldStream(t *testing.T, js jetstream.JetStream, w streamWork) jetstream.Stream {
	config := jetstream.StreamConfig{Name: w.name, AllowDirect: true}
	if w.compress {
		config.Compression = jetstream.S2Compression
	}
	s, err := js.CreateStream(t.Context(), config)
	harness.Must(t, err)
	payload := make([]byte, stallSize)
	for range stallMessages {
		rand.Read(payload)
		harness.Must(t, js.Conn().Publish(w.name, payload))
	}
	harness.Must(t, publishStep(t.Context(), js, s, 0))
	_, err = s.Info(t.Context())
	harness.Must(t, err)
	return s
}

// delayDuringStall freezes a file system during the work, and returns the longest delay of a core message in milliseconds.
func (w streamWork) delayDuringStall(t *testing.T, s *harness.Server, js jetstream.JetStream, stream jetstream.Stream,
	frozen, data string) int64 {
	var bystanders []*nats.Conn
	for range 2 * runtime.NumCPU() { // some share the loop of the worker
		bystanders = append(bystanders, harness.Connect(t, s))
	}
	if w.before != nil {
		harness.Must(t, w.before(t.Context(), js, stream))
	}
	harness.Must(t, exec.Command("fsfreeze", "-f", frozen).Run())
	thaw := exec.Command("sh", "-c", `sleep "$0"; fsfreeze -u "$1"`, fmt.Sprint(stallTime.Seconds()), frozen)
	harness.Must(t, thaw.Start())
	ctx, cancel := context.WithTimeout(t.Context(), stallTime*4/5) // the work that has piled up then takes the CPU
	defer cancel()
	var running sync.WaitGroup
	// The device does not read while it waits for a write. This one also makes the kernel write back the server's pages.
	running.Go(func() { _ = exec.Command("sh", "-c", `echo x >"$0/other"; sync -f "$0"`, data).Run() })
	running.Go(func() {
		time.Sleep(stallTime / 10)
		for i := 0; ctx.Err() == nil; i++ {
			_ = w.step(ctx, js, stream, i) // the work may fail
			time.Sleep(time.Millisecond)
		}
	})
	running.Go(func() { // a goroutine in a page fault stops all others at the next garbage collection
		for ; ctx.Err() == nil; time.Sleep(stallTime / 8) {
			if fetch(s.Monitor, "/debug/pprof/heap?gc=1") == nil {
				t.Error("the profiler does not answer")
			}
		}
	})
	var longest time.Duration
	for i := 0; ctx.Err() == nil; i++ {
		nc := bystanders[i%len(bystanders)]
		sub, err := nc.SubscribeSync("core")
		harness.Must(t, err)
		sent := time.Now()
		harness.Must(t, nc.Publish("core", nil))
		_, err = sub.NextMsg(harness.Patience)
		harness.Must(t, err)
		longest = max(longest, time.Since(sent))
		harness.Must(t, sub.Unsubscribe())
		time.Sleep(time.Millisecond)
	}
	harness.Must(t, thaw.Wait())
	running.Wait()
	for _, nc := range bystanders {
		nc.Close()
	}
	return longest.Milliseconds()
}
