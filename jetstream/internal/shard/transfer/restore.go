package transfer

import (
	"errors"
	"fmt"
	"io"

	"peregrine/internal/formats/feed"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/serverheaders"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// Target is the stream that a restore fills. Any goroutine may call its methods, and done runs on
// any goroutine. Arguments are borrowed until then.
type Target interface {
	// Create creates the empty stream. After a crash, the next start removes the stream, unless
	// Complete has succeeded.
	Create(done func(error))
	AddMessages(msgs []store.Message, done func(error))
	// CheckMessages fails if a stored message is missing or has another checksum.
	CheckMessages(check feed.Check, done func(error))
	AddConsumers(list []*backup.Consumer, done func(error))
	// RemoveMessages and EndFeed are for feeds. EndFeed takes the place of AddConsumers.
	RemoveMessages(set *seqset.Set, done func(error))
	EndFeed(end *feed.End, consumers []*feed.Consumer, done func(error))
	// Complete starts the stream like a stream from an earlier run.
	Complete(archive *backup.Reader, done func(error))
	// Drop deletes all that was stored.
	Drop(done func(error))
}

// Admission checks a restore against the limits of its account, and serves the stream in the end.
// Its methods are like those of Target.
type Admission interface {
	// CheckSize refuses an archive that needs room which other streams have reserved.
	CheckSize(bytes uint64, done func(error))
	// CheckConsumers refuses consumers that the stream cannot have. With strict, all rules for new
	// consumers apply.
	CheckConsumers(list []*backup.Consumer, strict bool, done func(error))
	// Finish is called once, at the end of the restore.
	Finish(Result)
}

// Result is the outcome of a restore.
type Result struct {
	Err   error
	Bytes int64  // received from the client
	Reply []byte // subject on which the client awaits the outcome; nil: none
}

// Restore creates a stream from the archive that a client sends.
type Restore struct {
	*job
	config      *api.StreamConfig
	target      Target
	admission   Admission
	upload      *upload
	unsubscribe func()
}

// NewRestore prepares the restore that a call asks for.
func (all *Jobs) NewRestore(c *call.Call, cfg *api.StreamConfig, target Target, admission Admission) *Restore {
	j := all.newJob()
	return &Restore{job: j, config: cfg, target: target, admission: admission, upload: &upload{job: j, env: all.env, call: c}}
}

// Listen subscribes to a new subject for the chunks of the archive. After a success, the caller must
// call Start.
func (r *Restore) Listen() (subject string, _ *api.Error) {
	subject = "$JS.SNAPSHOT.RESTORE." + r.config.Name + "." + r.all.env.NewID()
	var err error
	if r.unsubscribe, err = r.upload.call.Account.Namespace.Join(subject, r.upload); err != nil {
		return "", api.ErrRestoreSubscribeFailed.With(subject, err.Error())
	}
	return subject, nil
}

// DiscardedMax is the number of bytes that a client may send after its restore has failed. Until
// then the client gets the reason only at the end of the archive, because the nats command shows an
// earlier answer as JSON.
const DiscardedMax = 64 << 20

// Start begins to read the archive. If refusal is not nil, nothing is stored, and the client gets
// refusal as the answer to its archive, as with nats-server.
func (r *Restore) Start(refusal error) {
	r.start(func() {
		defer r.unsubscribe()
		err := refusal
		if err == nil {
			err = r.run()
		}
		if err != nil { // the first error is the one to report
			_ = r.await(r.target.Drop)
			if !r.upload.isFeed() {
				_, _ = io.CopyN(io.Discard, r.upload, DiscardedMax)
			}
		}
		r.admission.Finish(Result{Err: err, Bytes: r.upload.total, Reply: r.upload.close()})
	})
}

// Abandon makes the restore fail at its next chunk. Any goroutine may call it.
func (r *Restore) Abandon() {
	r.upload.abandoned.Store(true)
	r.wake()
}

func (r *Restore) run() error {
	if err := r.await(r.target.Create); err != nil {
		return err
	}
	if r.upload.isFeed() {
		return r.runFeed()
	}
	return r.withArchive(r.upload.call.Account.Name, r.readArchive)
}

func (r *Restore) readArchive() error {
	archive, err := backup.NewReader(r.upload)
	if err != nil {
		return err
	}
	// Archives of old servers have the stream's state at their end. They also contain deleted
	// messages, and consumers that today's rules refuse.
	strict := archive.State.Msgs > 0 || len(archive.Consumers) > 0
	if size := archive.State.Bytes; size > uint64(max(r.config.MaxBytes, 0)) {
		if err := r.await(func(done func(error)) { r.admission.CheckSize(size, done) }); err != nil {
			return err
		}
	}
	if err := r.copyMessages(archive, strict); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, r.upload); err != nil { // reads up to the client's end of the archive
		return err
	}
	if err := r.await(func(done func(error)) { r.admission.CheckConsumers(archive.Consumers, strict, done) }); err != nil {
		return err
	}
	if err := r.await(func(done func(error)) { r.target.AddConsumers(archive.Consumers, done) }); err != nil {
		return err
	}
	return r.await(func(done func(error)) { r.target.Complete(archive, done) })
}

// These limit the messages that are stored together.
const (
	batchMessages = 1024
	batchBytes    = 1 << 20
)

func (r *Restore) copyMessages(archive *backup.Reader, strict bool) error {
	batch := make([]store.Message, 0, batchMessages)
	for ended := false; !ended; batch = batch[:0] {
		var buf []byte
		for bytes := 0; len(batch) < batchMessages && bytes < batchBytes; {
			var m store.Message
			err := archive.Next(&m)
			if ended = errors.Is(err, io.EOF); ended {
				break
			}
			if err == nil && strict {
				err = r.checkSize(&m)
			}
			if err != nil {
				return err
			}
			size := len(m.Subject) + len(m.Header) + len(m.Payload)
			if cap(buf)-len(buf) < size { // earlier messages would keep each old copy of a growing buffer
				buf = make([]byte, 0, max(size, batchBytes/16))
			}
			bytes += size
			buf = m.CopyTo(buf)
			batch = append(batch, m)
		}
		if err := r.await(func(done func(error)) { r.target.AddMessages(batch, done) }); err != nil {
			return err
		}
	}
	return nil
}

// checkSize refuses a message that no client could publish to the stream.
func (r *Restore) checkSize(m *store.Message) error {
	size := len(m.Header) + len(m.Payload) - serverheaders.Bytes(m.Header)
	if most := r.all.env.MaxPayload; most > 0 && size > most {
		return fmt.Errorf("message sequence %d exceeds maximum payload size", m.Seq)
	}
	if most := r.config.MaxMsgSize; most >= 0 && size > int(most) {
		return fmt.Errorf("message sequence %d exceeds maximum message size", m.Seq)
	}
	return nil
}
