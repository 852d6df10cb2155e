package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/assembly"
	"peregrine/internal/base/logging"
	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/cpus"
	"peregrine/internal/config"
	"peregrine/internal/monitor"
	"peregrine/server"
)

// serve runs a server until it has stopped and returns the exit status.
func serve(s *settings, stderr io.Writer) int {
	// Without a handler, HUP would end the program while it reads the file.
	signals := make(chan os.Signal, 16)
	trapReload(signals)
	defer releaseSignals(signals)
	machine.DelayFirstCollection()
	o, warnings, err := s.load()
	for _, warning := range warnings {
		if err == nil { // otherwise the warnings are part of the error
			fmt.Fprintln(stderr, warning)
		}
	}
	if err != nil {
		return refuse(stderr, err)
	}
	p := &process{settings: s, reloads: make(chan chan<- error), stopped: make(chan struct{})}
	p.use(o)
	p.memory = findMemoryLimits()
	p.limitMemory(o)
	options, err := assembly.ServerOptions(o)
	if err != nil {
		return refuse(stderr, err)
	}
	options.BeforeListen = p.beforeListen
	log, err := logging.Open(s.logOptions(o))
	if err != nil {
		return refuse(stderr, err)
	}
	defer log.Close()
	p.log = log
	options.Program = p
	if p.server, err = server.New(options, log); err != nil {
		log.Close() // writes the log, so that the reason is the last line
		return refuse(stderr, err)
	}
	source := assembly.Source{Server: p.server, Effective: &p.effective}
	p.monitor = monitor.New(source, log)
	trapSignals(signals)
	defer p.guardStop()()
	reserveProcessors(p.server.Options())
	cpus.Isolate()
	shareThreads(options.Engine, p.server.Options())
	if err := p.start(signals); err != nil {
		if p.pidFile != nil {
			p.pidFile.restore()
		}
		log.Fatalf("%v", err)
	}
	if !p.stopping {
		p.writePorts()
		p.announceReady()
		if s.service != nil {
			s.service.ready()
		}
	}
	go func() {
		p.server.Wait()
		close(p.stopped)
	}()
	p.warnOfFixedMemory()
	go machine.ReturnGarbage(p.stopped)
	go machine.PaceCollector(p.stopped, p.server.Memory())
	go machine.WatchMemory(p.stopped, p.server.Memory(), p.resizeMemory, func(private, container int64) {
		log.Warnf("Publishers wait, because the server uses %d of its container's %d MiB: %s (see docs/operations.md#memory-is-full)",
			private>>20, container>>20, largestUses(p.server.Memory()))
	})
	go p.monitor.Watch(p.stopped)
	go source.WatchCertificates(&p.reloading, log)
	for _, a := range p.later {
		p.answer(a)
	}
	p.attend(signals)
	p.closeMonitors()
	p.removePorts()
	if p.server.Abandoned() || p.server.BackupErr() != nil {
		return 1
	}
	return 0
}

// A serviceManager has started the process, and has no standard error for it.
type serviceManager interface {
	// ready reports that the server accepts clients.
	ready()
}

// logOptions returns the options of the log. A service without a log file uses the log of the system.
func (s *settings) logOptions(o *config.Options) logging.Options {
	options := assembly.LogOptions(o)
	options.Syslog = options.Syslog || s.service != nil
	return options
}

// process is the running server with its log, its monitor and its files.
type process struct {
	settings *settings
	log      *logging.Logger
	server   *server.Server
	monitor  *monitor.Monitor
	reloads  chan chan<- error // requests to reload that did not come as signals
	stopped  chan struct{}     // closed when the server has ended
	memory   memoryLimits
	// effective is a copy of options for other goroutines.
	effective atomic.Pointer[assembly.Effective]
	reloading sync.Mutex // held while a reload or a renewed certificate changes the server's options

	// Owned by the goroutine that runs attend.
	options   *config.Options // in effect, replaced by a reload
	profiler  *monitor.Profiler
	portsFile string   // path of the written ports file, or ""
	pidFile   *pidFile // as it was before the start, nil without one
	lameDuck  bool
	later     []action // signals to answer once the server has started
	stopping  bool
	warned    []string // warnings about the configuration in effect
	shutdown  sync.Once
}

// use makes o the configuration in effect.
func (p *process) use(o *config.Options) {
	p.options = o
	p.effective.Store(assembly.NewEffective(o))
}

// profilerHost keeps the profiler off the network, because it has no authentication.
const profilerHost = "127.0.0.1"

// beforeListen does everything that has to happen, or fail, before clients can
// connect. Start returns its errors.
func (p *process) beforeListen() (err error) {
	o := p.options
	if o.File != "" {
		p.log.Noticef("Using configuration file: %s (%s)", o.File, o.Digest)
	}
	p.tellMemoryLimit()
	running := p.server.Options()
	p.warn(o, &running)
	if o.ProfBlockRate > 0 {
		p.changeBlockRate()
	}
	if o.PidFile != "" {
		p.pidFile = readPIDFile(o.PidFile)
		if err := writePIDFile(o.PidFile); err != nil {
			return fmt.Errorf("Could not write pidfile: %w", err) //nolint:staticcheck // the text is the reference's
		}
	}
	if o.ProfPort != 0 {
		if p.profiler, err = monitor.StartProfiler(profilerHost, o.ProfPort, p.log); err != nil {
			return err
		}
	}
	if o.HTTPPort != 0 || o.HTTPSPort != 0 {
		if err = assembly.CheckMonitor(o); err == nil {
			err = p.monitor.Listen(assembly.MonitorOptions(o, p.server.MonitorTLS()))
		}
		if err != nil {
			return fmt.Errorf("Can't start monitoring: %w", err) //nolint:staticcheck // the text is the reference's
		}
	}
	return nil
}

// warningsOf returns the warnings about a configuration that a starting server
// logs.
func warningsOf(o *config.Options, s *server.Options) (lines []string) {
	for _, advice := range o.Advice {
		lines = append(lines, advice.String())
	}
	lines = append(lines, assembly.CredentialWarnings(o, time.Now())...)
	return append(lines, s.Warnings()...)
}

// warn logs the warnings about a configuration, except those that it has logged
// for the previous one.
func (p *process) warn(o *config.Options, s *server.Options) {
	before := p.warned
	p.warned = warningsOf(o, s)
	for _, line := range p.warned {
		if !slices.Contains(before, line) {
			p.log.Warnf("%s", line)
		}
	}
}

func (p *process) closeMonitors() {
	p.monitor.Close()
	if p.profiler != nil {
		p.profiler.Close()
	}
}

// writePorts writes the ports file, if ports_file_dir is set. The server
// continues if that fails, like nats-server.
func (p *process) writePorts() {
	folder := p.options.PortsFileDir
	if folder == "" {
		return
	}
	scheme := "nats"
	if p.options.TLS != nil {
		scheme = "tls"
	}
	all := ports{Nats: urls(scheme, p.server.Addr())}
	if routes := p.server.Routes(); routes != nil {
		scheme := "nats"
		if p.options.Cluster.TLS != nil {
			scheme = "tls"
		}
		all.Cluster = urls(scheme, routes.Addr())
	}
	if w := p.options.WebSocket; w != nil {
		scheme := "ws"
		if w.TLS != nil {
			scheme = "wss"
		}
		all.WebSocket = urls(scheme, p.server.WebSocketAddr())
	}
	if p.monitor.Addr() != nil {
		scheme := "http"
		if p.options.HTTPSPort != 0 {
			scheme = "https"
		}
		all.Monitoring = urls(scheme, p.monitor.Addr())
	}
	if p.profiler != nil {
		all.Profile = urls("http", p.profiler.Addr())
	}
	path := portsFile(folder)
	if err := all.write(path); err != nil {
		p.log.Errorf("Error writing ports file (%s): %v", path, err)
		return
	}
	p.portsFile = path
}

// removePorts deletes the ports file.
func (p *process) removePorts() {
	if p.portsFile == "" {
		return
	}
	if err := os.Remove(p.portsFile); err != nil {
		p.log.Errorf("Error cleaning up ports file %s: %v", p.portsFile, err)
	}
	p.portsFile = ""
}

// Answer implements server.Program.
func (p *process) Answer(service, account string, options []byte) (any, error) {
	return p.monitor.Answer(service, account, options)
}

// AwaitSafeStop implements server.Program.
func (p *process) AwaitSafeStop(ctx context.Context) { p.monitor.AwaitSafeStop(ctx) }

// AnswerPeer implements server.Program.
func (p *process) AnswerPeer(question []byte) []byte { return p.monitor.AnswerPeer(question) }

// Reload implements server.Program.
func (p *process) Reload() error {
	done := make(chan error, 1)
	select {
	case p.reloads <- done:
		return <-done
	case <-p.stopped:
		return errStopped
	}
}

var errStopped = errors.New("server is not running")

// start starts the server and answers signals meanwhile. It returns nil if the server
// runs or was told to stop, else the reason why it does not run.
func (p *process) start(signals <-chan os.Signal) error {
	started := make(chan error, 1)
	go func() { started <- p.server.Start() }()
	var ended <-chan struct{} // nil until the server is told to stop
	for {
		select {
		case <-ended:
			return nil
		case err := <-started:
			if p.stopping {
				return nil
			}
			return err
		case sig := <-signals:
			p.log.Noticef("Trapped %q signal", sig.String())
			switch a := signalMeanings[sig]; a {
			case actionReload, actionLameDuck:
				if a == actionReload {
					p.log.Noticef("Server is still starting, config reload will run once startup completes")
				}
				if !slices.Contains(p.later, a) {
					p.later = append(p.later, a)
				}
			default:
				p.answer(a)
			}
			if p.stopping {
				ended = p.server.Ended()
			}
		}
	}
}

// attend answers signals, and requests to reload, until the server has stopped.
func (p *process) attend(signals <-chan os.Signal) {
	for {
		select {
		case <-p.stopped:
			return
		case done := <-p.reloads:
			done <- p.reload()
		case sig := <-signals:
			p.log.Noticef("Trapped %q signal", sig.String())
			p.answer(signalMeanings[sig])
		}
	}
}

func (p *process) answer(a action) {
	switch a {
	case actionTerm:
		// A process manager sends TERM when it loses patience. That must not
		// cut the lame duck period short.
		if !p.lameDuck {
			p.stop()
		}
	case actionQuit:
		p.stop()
	case actionLameDuck:
		if !p.lameDuck {
			p.lameDuck = true
			go p.server.LameDuck()
		}
	case actionReopen:
		p.reopenLog()
	case actionReload:
		if err := p.reload(); err != nil {
			p.log.Errorf("Failed to reload server configuration: %s", err)
		}
	}
}

// stop starts the shutdown. Server.Wait returns when it is complete.
func (p *process) stop() {
	p.stopping = true
	p.shutdown.Do(func() { go p.server.Shutdown() })
}

func (p *process) reopenLog() {
	switch isFile, err := p.log.Reopen(); {
	case !isFile:
		p.log.Noticef("File log re-open ignored, not a file logger")
	case err != nil:
		p.log.Errorf("File log re-open failed, the old file stays in use: %v", err)
	default:
		p.log.Noticef("File log re-opened")
	}
}
