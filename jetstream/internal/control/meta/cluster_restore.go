package meta

import (
	"encoding/json"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/transfer"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/state/call"
)

// restore answers STREAM.RESTORE on the meta leader. The leader of the new stream receives the archive.
func (c clustered) restore(a *Account, r *Request) {
	if !a.mayChange(r) {
		return
	}
	if old := c.node.Decided(a.shared.Name, r.Args[0]); old != nil && old.Restoring { // a client that begins again has given up
		s := c.begin(a, r, old.Name())
		c.node.CancelRestore(old.ID, func(err *api.Error) {
			if err != nil {
				r.Fail(err)
			} else {
				s.deferRequest(r)
			}
			c.end(s, r)
		})
		return
	}
	cfg, err := a.rules().RestoreStream(r.Args[0], r.Request.(*api.StreamRestoreRequest))
	if err != nil {
		r.Fail(err)
		return
	}
	answer := func(subject string, err *api.Error) {
		if err != nil {
			r.Fail(err)
		} else {
			r.Answer(&api.StreamRestoreResponse{Response: r.Response(), DeliverSubject: subject})
		}
	}
	if refusal := a.checkRestored(*cfg); refusal != nil {
		answer(a.refuseArchive(r.Call, cfg, refusal))
		return
	}
	s := c.begin(a, r, cfg.Name)
	a.reserve(cfg, time.Time{}, "")
	c.node.Restore(a.shared.Name, cfg, r.Clusters, r.Client(), func(subject string, err *api.Error) {
		answer(subject, err)
		c.end(s, r)
	})
}

// noTarget is the target of a refused restore, which only calls Drop.
type noTarget struct{ transfer.Target }

func (noTarget) Drop(done func(error)) { done(nil) }

// refuseArchive takes an archive, and gives refusal as the answer to it.
func (a *Account) refuseArchive(c *call.Call, cfg *api.StreamConfig, refusal error) (subject string, err *api.Error) {
	r := &restoration{call: c, account: a, config: cfg, begun: a.m.env.Time()}
	r.end = func(result transfer.Result) { r.answer(result, nil, api.ErrStreamRestore.WithError(refusal)) }
	job := a.m.config.Jobs.NewRestore(c, cfg, noTarget{}, r)
	if subject, err = job.Listen(); err == nil {
		r.reportStart()
		job.Start(refusal)
	}
	return subject, err
}

// A restorable replica can be filled from an archive.
type restorable interface {
	// Restore returns nil if the replica does not lead.
	Restore() transfer.Target
}

// BeginRestore implements metagroup.Owner.
func (c clustered) BeginRestore(s *assignment.Stream, replica assignment.Replica, client json.RawMessage) (subject string, err *api.Error) {
	filled, ok := replica.(restorable)
	if !ok {
		return "", api.ErrClusterUnSupportFeature.Err()
	}
	a, target := c.accounts[s.Account], filled.Restore()
	if target == nil {
		return "", api.ErrClusterNotAvail.Err()
	}
	r := &restoration{call: call.ForRestore(c.env, a.shared, s.Name(), client), account: a, config: s.Config, begun: c.env.Time()}
	r.end = func(result transfer.Result) {
		delete(a.restores, s.ID)
		c.node.EndRestore(s.ID, result.Err == nil, func(served *assignment.Stream) {
			switch {
			case result.Err != nil:
				r.answer(result, nil, api.ErrStreamRestore.WithError(result.Err))
			case served == nil:
				r.answer(result, nil, api.ErrClusterNotAvail.Err())
			default:
				c.node.Describe(served, func(info *api.StreamInfo, err *api.Error) { r.answer(result, info, err) })
			}
		})
	}
	job := c.config.Jobs.NewRestore(r.call, s.Config, target, r)
	if subject, err = job.Listen(); err != nil {
		return "", err
	}
	if a.restores == nil {
		a.restores = map[assignment.ID]*transfer.Restore{}
	}
	a.restores[s.ID] = job
	r.reportStart()
	job.Start(nil)
	return subject, nil
}

// answer ends a restore in a cluster with the answer to the archive.
func (r *restoration) answer(result transfer.Result, info *api.StreamInfo, refusal *api.Error) {
	env := r.account.m.env
	r.reportEnd(result.Bytes, refusal)
	if len(result.Reply) == 0 {
		return
	}
	if info != nil {
		info.Domain = ""                     // as in the answer to a creation
		info.Mirror, info.Sources = nil, nil // as on a single server
	}
	body, err := json.Marshal(&api.StreamCreateResponse{
		Type: call.ResponsePrefix + "stream_create_response", Error: refusal, StreamInfo: info,
	})
	if err != nil {
		env.Log.Errorf("JetStream response to a restored stream: %v", err)
		return
	}
	env.Send(0, &port.Outgoing{Namespace: r.account.shared.Namespace, To: result.Reply, Payload: body})
}
