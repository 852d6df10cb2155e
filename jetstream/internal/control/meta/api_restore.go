package meta

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/call"
)

// RestoreStream answers STREAM.RESTORE. The stream is served only when it is complete.
func RestoreStream(a *Account, r *Request) {
	if a.m.node != nil {
		clustered{a.m}.restore(a, r)
		return
	}
	if s := a.changing[r.Args[0]]; s != nil && s.restore != nil {
		s.restore.Abandon() // a client that begins again has given up what it sent before
		s.deferRequest(r)
		return
	}
	cfg, err := a.rules().RestoreStream(r.Args[0], r.Request.(*api.StreamRestoreRequest))
	if err != nil {
		r.Fail(err)
	} else if !a.deferIfChanging(r, r.Args[0]) {
		a.restore(r, cfg)
	}
}

// restore starts the restore of a stream with a complete configuration, and tells the client the
// subject for the archive.
func (a *Account) restore(r *Request, cfg *api.StreamConfig) {
	refusal := a.checkRestored(*cfg)
	if refusal != nil {
		cfg = &api.StreamConfig{Name: cfg.Name} // the stream takes no subjects and no room until the client has the refusal
	}
	s := a.newStream(a.m.place(), cfg)
	target := s.host.NewRestore()
	admission := &restoration{call: r.Call, account: a, config: cfg, begun: a.m.env.Time()}
	admission.end = func(result transfer.Result) { s.finishRestore(admission, target, result) }
	s.restore = a.m.config.Jobs.NewRestore(r.Call, cfg, target, admission)
	s.beginChange()
	a.reserve(cfg, time.Time{}, "")
	subject, err := s.restore.Listen()
	if err != nil {
		r.Fail(s.admit(err))
		s.endChange()
		return
	}
	admission.reportStart()
	r.Answer(&api.StreamRestoreResponse{Response: r.Response(), DeliverSubject: subject})
	s.restore.Start(refusal)
}

// checkRestored returns the reason why the account cannot have a restored stream, or nil.
func (a *Account) checkRestored(cfg api.StreamConfig) error {
	_, _, invalid := a.rules().AddStream(&cfg, false)
	switch err := cmp.Or(invalid, a.admitConfig(&cfg)); {
	case err == nil:
		return nil
	case err.Code == api.ErrStreamCreate:
		return errors.New("error adding stream: " + err.Description) // the general code says nothing more
	default:
		return fmt.Errorf("error adding stream: %w", err)
	}
}

// restoration implements transfer.Admission. Any goroutine may call its exported methods; they queue
// work for the controller.
type restoration struct {
	call    *call.Call
	account *Account
	config  *api.StreamConfig
	begun   time.Time
	end     func(transfer.Result) // runs on the controller
}

// check runs f on the controller, unless the account has lost JetStream.
func (r *restoration) check(done func(error), f func(*api.Rules) error) {
	a := r.account
	a.m.Do(func() {
		switch {
		case !a.shared.Enabled():
			done(api.ErrNotEnabledForAccount.Err())
		case a.configs.Stream(r.config.Name) == nil: // the meta group has deleted it
			done(api.ErrStreamNotFound.Err())
		default:
			done(f(a.rules()))
		}
	})
}

// CheckSize implements transfer.Admission.
func (r *restoration) CheckSize(bytes uint64, done func(error)) {
	r.check(done, func(rules *api.Rules) error {
		// The limit of a stream's bytes is for max_bytes alone. Its refusal would hide the lack of room.
		rules.Account = maps.Clone(rules.Account)
		for name, l := range rules.Account {
			l.MemoryMaxStreamBytes, l.StorageMaxStreamBytes = -1, -1
			rules.Account[name] = l
		}
		larger := api.StreamConfigRequest{StreamConfig: *r.config}
		larger.MaxBytes = int64(min(bytes, math.MaxInt64))
		if _, err := rules.UpdateStream(r.config.Name, &larger); err != nil &&
			(err.Code == api.ErrMemoryResourcesExceeded || err.Code == api.ErrStorageResourcesExceeded) {
			return err
		}
		return nil
	})
}

// CheckConsumers implements transfer.Admission.
func (r *restoration) CheckConsumers(list []*backup.Consumer, strict bool, done func(error)) {
	r.check(done, func(rules *api.Rules) error {
		rules.Restoring = true
		cfg := r.config
		consumers := r.account.changeConsumers(cfg.Name)
		for _, c := range list {
			if !api.ValidName(c.Config.Name) || consumers.Consumer(c.Config.Name) != nil {
				return api.ErrConsumerBadDurableName.Err()
			}
			err := rules.CheckConsumer(cfg, c.Config, false)
			if err == nil && strict {
				target := api.Target{Stream: cfg.Name, Consumer: c.Config.Name}
				_, err = rules.CreateConsumer(target, &api.CreateConsumerRequest{Stream: cfg.Name, Config: *c.Config}, "")
			}
			if err != nil {
				return fmt.Errorf("failed to add consumer %q: %w", c.Config.Name, err)
			}
			consumers.Put(c.Config, "")
		}
		return nil
	})
}

// Finish implements transfer.Admission.
func (r *restoration) Finish(result transfer.Result) { r.account.m.Do(func() { r.end(result) }) }

func (r *restoration) reportStart() {
	r.account.m.env.Log.Noticef("Starting restore for stream '%s > %s'", r.account.shared.Name, r.config.Name)
	r.call.AdviseTransfer(api.EventRestoreCreate, api.TypeRestoreCreate, func(*api.TransferEvent) {})
}

// reportEnd sends the advisories about the end of the restore, and logs it. It runs on the controller, so a client
// that receives an advisory can create another stream with this name.
func (r *restoration) reportEnd(bytes int64, refusal *api.Error) {
	a := r.account
	name := r.config.Name
	end := a.m.env.Time()
	r.call.AdviseTransfer(api.EventRestoreComplete, api.TypeRestoreComplete, func(e *api.TransferEvent) {
		e.Start = &r.begun
		e.End = &end
		e.Bytes = &bytes
	})
	size := port.FormatSize(bytes)
	took := end.Sub(r.begun)
	if refusal != nil {
		a.m.env.Log.Warnf("Restore failed for %s for stream '%s > %s' in %v", size, a.shared.Name, name, took)
		return
	}
	a.advise(name, api.ActionCreated)
	a.m.env.Log.Noticef("Completed restore of %s for stream '%s > %s' in %v", size, a.shared.Name, name, took.Round(time.Millisecond))
}

// finishRestore starts serving the stream, or removes it after an error.
func (s *stream) finishRestore(r *restoration, target *host.Restore, result transfer.Result) {
	var refusal *api.Error
	if result.Err != nil {
		refusal = api.ErrStreamRestore.WithError(result.Err)
	} else {
		s.created = target.Created()
	}
	if refusal = s.admit(refusal); refusal != nil {
		s.account.m.placed[s.host.Shard().Index()]--
	}
	r.reportEnd(result.Bytes, refusal)
	s.restore = nil
	s.endChange()
	target.Answer(result.Reply, refusal)
}
