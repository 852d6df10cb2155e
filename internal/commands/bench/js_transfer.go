package bench

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"peregrine/internal/vfs"
)

// transferring is the backup of a stream to a file, or its way back from there.
type transferring struct {
	messages int
	payload  int
	restore  bool
}

const (
	transferInbox  = "_INBOX.transfer"
	transferChunk  = 128 << 10
	transferWindow = 8 << 20 // bytes under way
)

func (s transferring) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	subject := func(int) string { return "bench.00000" }
	if err := m.streams(1, subject, ""); err != nil {
		return err
	}
	if err := r.fill(s.messages, contents{subjects: []string{subject(0)}, payload: s.payload, noise: true}); err != nil {
		return fmt.Errorf("fill the stream: %w", err)
	}
	archive, err := os.CreateTemp(r.target.Dir, "archive-*")
	if err != nil {
		return err
	}
	defer os.Remove(archive.Name())
	defer archive.Close()
	t := &transfer{r: r, m: m, archive: archive}
	if t.c, err = r.dial(); err != nil {
		return err
	}
	if err := t.c.roundTrip([]byte("SUB " + transferInbox + " 1\r\n")); err != nil {
		return err
	}
	work := t.backup
	if s.restore {
		if err := t.backup(); err != nil {
			return err
		}
		if _, err := m.ask("$JS.API.STREAM.DELETE."+m.name, ""); err != nil {
			return err
		}
		work = t.restore
	}
	return t.measure(work, s)
}

// transfer moves a stream. It belongs to the goroutine of the run.
type transfer struct {
	r       *run
	m       *manager
	c       *conn
	archive *os.File
	about   struct {
		Config json.RawMessage `json:"config"`
		State  json.RawMessage `json:"state"`
	}
}

// measure times work, and the disk before and after it.
func (t *transfer) measure(work func() error, s transferring) error {
	size := s.messages * s.payload
	disk, err := diskTime(t.r.target.Dir, size)
	if err != nil {
		return err
	}
	before, err := t.r.snapshot(nil)
	if err != nil {
		return err
	}
	if err := work(); err != nil {
		return err
	}
	after, err := t.r.snapshot(nil)
	if err != nil {
		return err
	}
	again, err := diskTime(t.r.target.Dir, size)
	if err != nil {
		return err
	}
	seen := before.until(after)
	t.r.record(seen, float64(s.messages), s.payload)
	t.r.values["of_disk"] = (disk + again).Seconds() / 2 / seen.wall.Seconds()
	got, err := t.m.stored(t.m.name)
	if err == nil && got != uint64(s.messages) {
		err = fmt.Errorf("the stream has %d of %d messages", got, s.messages)
	}
	return err
}

// diskTime is how long the disk takes for a new file of that size.
func diskTime(dir string, size int) (took time.Duration, err error) {
	disk, err := vfs.OpenDisk(dir, vfs.DiskOptions{})
	if err != nil {
		return 0, err
	}
	name := filepath.Base("bare-" + strconv.FormatUint(rand.Uint64(), 36))
	f, err := disk.Open(name, vfs.Create|vfs.Direct)
	if err != nil {
		return 0, err
	}
	piece := vfs.Buffer(1 << 20)
	noise(piece)
	start := time.Now()
	for off := 0; off < size && err == nil; off += len(piece) {
		_, err = f.WriteAt(piece, int64(off))
	}
	if err == nil {
		err = f.SyncData()
	}
	took = time.Since(start)
	return took, errors.Join(err, f.Close(), disk.Remove(name))
}

// noise fills b with bytes that no compression makes smaller.
func noise(b []byte) {
	rand.NewChaCha8([32]byte{1}).Read(b)
}

// backup writes the archive.
func (t *transfer) backup() error {
	if _, err := t.archive.Seek(0, io.SeekStart); err != nil {
		return err
	}
	about, err := t.m.ask("$JS.API.STREAM.SNAPSHOT."+t.m.name,
		fmt.Sprintf(`{"deliver_subject":%q,"no_consumers":true,"chunk_size":%d}`, transferInbox, transferChunk))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(about, &t.about); err != nil {
		return err
	}
	var chunk []byte
	for {
		reply, status, err := t.receive(&chunk)
		if err != nil {
			return err
		}
		if len(chunk) == 0 {
			if len(status) > 0 && !bytes.HasPrefix(status, []byte("NATS/1.0 204")) {
				return fmt.Errorf("the archive ended with %q", status)
			}
			return nil
		}
		if _, err := t.archive.Write(chunk); err != nil {
			return err
		}
		if len(reply) > 0 {
			if err := t.c.write(fmt.Appendf(nil, "PUB %s 0\r\n\r\n", reply)); err != nil {
				return err
			}
		}
	}
}

// receive reads the next message into payload, and returns its reply subject and header.
func (t *transfer) receive(payload *[]byte) (reply, header []byte, err error) {
	for {
		line, err := t.c.readLine()
		if err != nil {
			return nil, nil, err
		}
		fields := bytes.Fields(line)
		switch {
		case bytes.HasPrefix(line, []byte("PING")):
			if err := t.c.write([]byte("PONG\r\n")); err != nil {
				return nil, nil, err
			}
			continue
		case len(fields) < 4 || (string(fields[0]) != "MSG" && string(fields[0]) != "HMSG"):
			return nil, nil, fmt.Errorf("%w: %.80q", errStray, line)
		}
		last := len(fields) - 1
		size, err := strconv.Atoi(string(fields[last]))
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %.80q", errStray, line)
		}
		heading := 0
		if line[0] == 'H' {
			last--
			if heading, err = strconv.Atoi(string(fields[last])); err != nil || heading > size {
				return nil, nil, fmt.Errorf("%w: %.80q", errStray, line)
			}
		}
		if last == 4 {
			reply = fields[3]
		}
		if cap(*payload) < size+2 {
			*payload = make([]byte, size+2)
		}
		all := (*payload)[:size+2]
		if _, err := io.ReadFull(connReader{t.c}, all); err != nil {
			return nil, nil, err
		}
		header = bytes.Clone(all[:heading])
		*payload = append(all[:0], all[heading:size]...)
		return reply, header, nil
	}
}

// restore makes the stream from the archive. It ends when the server has all of it.
func (t *transfer) restore() error {
	if _, err := t.archive.Seek(0, io.SeekStart); err != nil {
		return err
	}
	about, err := json.Marshal(&t.about)
	if err != nil {
		return err
	}
	answer, err := t.m.ask("$JS.API.STREAM.RESTORE."+t.m.name, string(about))
	if err != nil {
		return err
	}
	var to struct {
		Subject string `json:"deliver_subject"`
	}
	if err := json.Unmarshal(answer, &to); err != nil {
		return err
	}
	var answered []byte
	data := make([]byte, transferChunk)
	for waiting := 0; ; waiting++ {
		n, err := io.ReadFull(t.archive, data)
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			return err
		}
		out := fmt.Appendf(nil, "PUB %s %s %d\r\n", to.Subject, transferInbox, n)
		if err := t.c.write(append(append(out, data[:n]...), "\r\n"...)); err != nil {
			return err
		}
		for ; n == 0 || waiting >= transferWindow/transferChunk; waiting-- {
			if _, _, err := t.receive(&answered); err != nil {
				return err
			}
			switch {
			case bytes.Contains(answered, []byte(`"error":`)):
				return fmt.Errorf("restore: %.200q", answered)
			case len(answered) > 0:
				return nil
			}
		}
	}
}
