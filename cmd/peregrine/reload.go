package main

import (
	"errors"
	"runtime"

	"peregrine/internal/assembly"
	"peregrine/internal/base/logging"
	"peregrine/internal/config"
)

// errNoConfigFile is the reference's text for a reload without a file.
var errNoConfigFile = errors.New("can only reload config when a file is provided using -c or --config")

// takers apply changed options, by path, that concern neither the server nor
// the log.
var takers = map[string]func(p *process){
	"pid_file":               (*process).movePIDFile,
	"ports_file_dir":         (*process).movePorts,
	"prof_block_rate":        (*process).changeBlockRate,
	"peregrine.memory_limit": (*process).tellMemoryLimit,
}

// reload reads the configuration file again and applies the options that can
// change. On an error nothing has changed.
func (p *process) reload() (err error) {
	if p.settings.configFile == "" {
		return errNoConfigFile
	}
	defer p.announceReload()()
	p.reloading.Lock()
	defer p.reloading.Unlock()
	defer func() { p.effective.Store(p.effective.Load().AfterReload(err)) }()
	next, warnings, err := p.settings.load()
	if err != nil {
		return err
	}
	changes, err := config.Diff(p.options, next)
	if err != nil {
		return err
	}
	var newLog *logging.Change
	if changes.Need(config.ByLog) {
		if newLog, err = p.log.Prepare(p.settings.logOptions(next)); err != nil {
			return err
		}
	}
	options, err := assembly.ServerOptions(next)
	if err != nil {
		if newLog != nil {
			newLog.Cancel()
		}
		return err
	}
	p.limitMemory(next)
	if err := p.server.Reload(options); err != nil {
		p.limitMemory(p.options)
		if newLog != nil {
			newLog.Cancel()
		}
		return err
	}
	for _, warning := range warnings {
		p.log.Warnf("%s", warning)
	}
	p.warn(next, &options)
	p.take(next, changes)
	if newLog != nil {
		if err := newLog.Commit(); err != nil {
			p.log.Errorf("The old log stays in use: %v", err)
		}
	}
	p.log.Noticef("Reloaded server configuration (%s)", next.Digest)
	return nil
}

// take makes next the configuration in effect and logs the changes.
func (p *process) take(next *config.Options, changes config.Changes) {
	p.use(next)
	for _, change := range changes {
		if change.Taken == config.ByProgram {
			takers[change.Path](p)
		}
		if change.Log != "" {
			p.log.Noticef("%s", change.Log)
		}
	}
}

func (p *process) movePIDFile() {
	if path := p.options.PidFile; path != "" {
		if err := writePIDFile(path); err != nil {
			p.log.Errorf("Failed to write pidfile: %v", err)
		}
	}
}

func (p *process) movePorts() {
	p.removePorts()
	p.writePorts()
}

// changeBlockRate sets the rate of block profiling.
func (p *process) changeBlockRate() {
	rate := p.options.ProfBlockRate
	runtime.SetBlockProfileRate(rate)
	if rate > 0 {
		p.log.Warnf("Block profiling is enabled (rate %d), this may have a performance impact", rate)
	}
}
