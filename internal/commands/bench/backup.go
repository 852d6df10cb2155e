package bench

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/protocols/objectstore"
)

// The scenarios of this group back up to a folder, and have their comparison within the run. No payload can be compressed.
const (
	groupBackup = "continuous backup"
	// backupIntervals is the number of intervals that a scenario measures.
	backupIntervals = 6
)

var backupScenarios = []*Scenario{
	{Name: "backup-everyday", Title: "three replicas: 1,500 publishes/s over 100 streams, every 10 s", Main: "backup_cpu_factor",
		Group: groupBackup, replicas: true, takes: 90 * time.Second,
		Doc: "Six intervals against a cluster without a backup. Then a server is killed just before its next upload."},
	backupScenario("keys", "bucket of 1,000,000 keys, 100 changes in an interval", "sent_kib", 15,
		"The bytes of one interval, after the first backup.", (*backedUp).keys),
	backupScenario("requests", "1,000 busy streams, and then idle ones", "busy_requests", 15,
		"Each stream gets one message in each interval.", (*backedUp).requests),
	backupScenario("space", "a work queue and a stream without limits", "space_factor", 100,
		"keep is 32 intervals, and the queue has four fifths of the messages. The largest share during the third keep.", (*backedUp).space),
	backupScenario("first", "first backup of 10 GB", "further_mb", 140,
		"A reload turns the backup on. The peak of private memory against the server at rest. Later runs start on the data of the first.",
		(*backedUp).first),
	backupScenario("streams", "backup of 10,000 streams", "further_mb", 60,
		"The same for the first backup and six intervals, in each of which 100 streams change.", (*backedUp).streams),
	backupScenario("restore", "restore of 2 GB, from one point and from 10,000", "restore_factor", 45,
		"The command with --into, against cp and sync of the folder with one point.", (*backedUp).restore),
}

func backupMetrics() []Metric {
	factor := func(name, title string) Metric {
		return Metric{Name: name, Title: title, Unit: "×", Lower: true, Difference: true}
	}
	return []Metric{
		factor("backup_cpu_factor", "CPU against no backup"),
		factor("backup_p99_factor", "latency p99 against no backup"),
		factor("age_factor", "greatest age of the newest point, in intervals"),
		factor("kill_age_factor", "· after a kill of the leader"),
		factor("sent_factor", "bytes sent, against those of new messages"),
		factor("space_factor", "space against what the kept points need"),
		factor("restore_factor", "restore against cp and sync"),
		factor("long_restore_factor", "· after many intervals"),
		{Name: "sent_kib", Title: "bytes sent in an interval", Unit: "KiB", Lower: true},
		{Name: "busy_requests", Title: "requests in an interval", Unit: "requests", Lower: true, Difference: true},
		{Name: "idle_requests", Title: "· with idle streams", Unit: "requests", Lower: true, Difference: true},
		{Name: "further_mb", Title: "further private memory", Unit: "MiB", Lower: true, Difference: true},
		{Name: "further_load_mb", Title: "· against the same load without a backup", Unit: "MiB", Lower: true, Difference: true},
	}
}

func backupScenario(name, title, main string, seconds time.Duration, doc string, work func(*backedUp)) *Scenario {
	return &Scenario{Name: "backup-" + name, Title: title, Main: main, Doc: doc, Group: groupBackup, takes: seconds * time.Second,
		backup: work}
}

// backedUp is a run with one server, whose backup a reload turns on.
type backedUp struct {
	*queue
	program, dir string
	config       string // without the backup
	page         string // host:port for monitoring
	noise        []byte // the payloads are taken from it in turn
	noiseUsed    int
}

// noiseBytes is far above the size within which a backup finds repetitions.
const noiseBytes = 16 << 20

// preparedOnce has the scenarios whose data takes minutes to make, and is only read. The runs of a program share it.
var preparedOnce = map[string]bool{"backup-first": true, "backup-restore": true}

// onceBackup is once for this group.
func (b *Bench) onceBackup(ctx context.Context, s *Scenario, c Command, o Options) (Result, error) {
	dir, err := os.MkdirTemp(b.Dir, "bench-*")
	if err == nil {
		defer os.RemoveAll(dir)
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return Result{}, err
	}
	if s.replicas {
		return b.backupBesideLoad(ctx, s, c, o, dir)
	}
	if preparedOnce[s.Name] && b.kept != "" {
		if dir, err = filepath.Abs(filepath.Join(b.kept, fmt.Sprintf("%x", sha256.Sum224([]byte(c.Path))))); err == nil {
			err = os.MkdirAll(dir, 0o700)
		}
		if err != nil {
			return Result{}, err
		}
	}
	port, err := freePort()
	if err != nil {
		return Result{}, err
	}
	u := &backedUp{program: c.Path, dir: dir, page: webAddress(port), noise: make([]byte, noiseBytes)}
	rand.NewChaCha8([32]byte{}).Read(u.noise)
	u.config = fmt.Sprintf("http: %q\njetstream { store_dir: %q, max_file_store: 64GB }\n", u.page, u.path("store"))
	if err := os.WriteFile(u.path("server.conf"), []byte(u.config), 0o600); err != nil {
		return Result{}, err
	}
	p, err := c.start(ctx, "-c", u.path("server.conf"))
	if err != nil {
		return Result{}, err
	}
	defer p.stop()
	o.Patience = max(o.Patience, clusterPatience)
	return runScenario(ctx, &Scenario{Name: s.Name, run: func(r *run) error {
		return withQueue(r, func(q *queue) error {
			u.queue = q
			s.backup(u)
			return nil
		})
	}}, &p.Target, o)
}

func backupConfig(repositoryDir string, every, keep time.Duration) string {
	return fmt.Sprintf("peregrine { backup { to: %q, every: %q, keep: %q } }\n", repositoryDir, every.String(), keep.String())
}

func (u *backedUp) path(name string) string { return filepath.Join(u.dir, name) }

// command runs a program, and returns the time that it has taken.
func (u *backedUp) command(program string, args ...string) time.Duration {
	start := time.Now()
	if out, err := exec.CommandContext(u.ctx, program, args...).CombinedOutput(); err != nil {
		u.check(fmt.Errorf("%s %s: %w: %.500s", program, strings.Join(args, " "), err, out))
	}
	return time.Since(start)
}

// prepare calls work, unless an earlier run has left its result. See preparedOnce.
func (u *backedUp) prepare(work func()) {
	if _, err := os.Stat(u.path("prepared")); err != nil {
		work()
		u.check(os.WriteFile(u.path("prepared"), nil, 0o600))
	}
}

// turnOn turns on a backup with an interval of a second.
func (u *backedUp) turnOn(keep time.Duration) {
	u.check(os.WriteFile(u.path("server.conf"), []byte(u.config+backupConfig(u.path("repository"), time.Second, keep)), 0o600))
	u.command(u.program, "--signal", fmt.Sprint("reload=", u.target.PID))
}

// begin turns on the backup, and waits until it has everything.
func (u *backedUp) begin(keep time.Duration) {
	u.turnOn(keep)
	for end := time.Now().Add(u.Patience); u.figures()["interval_seconds"] == 0; u.check(u.pause(backupPoll)) {
		if time.Now().After(end) {
			u.check(fmt.Errorf("%w: the reload has not started the backup: %s", errSilent, u.target.why()))
		}
	}
	u.awaitBackup()
}

// backupPoll is the time between two looks at a backup.
const backupPoll = 100 * time.Millisecond

// figures returns the metrics of the backup, without their prefix. The server may answer with those of an earlier survey, so the age
// includes that of the survey.
func (u *backedUp) figures() Values {
	response, err := (&http.Client{Timeout: u.Patience}).Get("http://" + u.page + "/metrics")
	u.check(err)
	text, err := io.ReadAll(response.Body)
	u.check(errors.Join(err, response.Body.Close()))
	v := Values{}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, `peregrine_survey_age_seconds{`); ok && strings.Contains(rest, `survey="streams"`) {
			line = "peregrine_backup_survey_age_seconds{" + rest
		}
		if rest, ok := strings.CutPrefix(line, "peregrine_backup_"); ok {
			v[rest[:strings.IndexAny(rest, " {")]], err = strconv.ParseFloat(strings.TrimSpace(rest[strings.LastIndexByte(rest, ' '):]), 64)
			u.check(err)
		}
	}
	v["age_seconds"] += v["survey_age_seconds"]
	return v
}

// awaitBackup returns when the repository has all changes so far, which is soon after a round.
func (u *backedUp) awaitBackup() Values {
	start := time.Now()
	for sent, end := -1.0, start; ; {
		u.check(u.pause(backupPoll))
		elapsed := time.Since(start)
		switch v := u.figures(); {
		case v["failures_total"] > 0:
			u.check(fmt.Errorf("the backup has failed: %s", u.target.why()))
		case v["age_seconds"] < elapsed.Seconds():
			return v
		case v["sent_bytes_total"] != sent:
			sent = v["sent_bytes_total"]
			end = time.Now().Add(u.Patience)
		case time.Now().After(end):
			u.check(fmt.Errorf("%w: the backup does not go on", errSilent))
		}
	}
}

// perInterval makes a change in each of some intervals, and returns the mean growth of a counter.
func (u *backedUp) perInterval(counter string, change func()) float64 {
	before := u.awaitBackup()
	var after Values
	for range backupIntervals {
		change()
		after = u.awaitBackup()
	}
	return (after[counter] - before[counter]) / backupIntervals
}

func (u *backedUp) create(config jetstream.StreamConfig) jetstream.Stream {
	s, err := u.js.CreateStream(u.ctx, config)
	u.check(err)
	return s
}

// add publishes n messages, and waits for their acknowledgements.
func (u *backedUp) add(n, size int, subject func(i int) string) {
	window := min(2000, windowBytes/size)
	open := make([]jetstream.PubAckFuture, window)
	for i := range n + window {
		if i >= window && open[i%window] != nil {
			u.check(u.acknowledged(open[i%window]))
		}
		open[i%window] = nil
		if i >= n {
			continue
		}
		if u.noiseUsed += size; u.noiseUsed > len(u.noise) {
			u.noiseUsed = size
		}
		f, err := u.js.PublishAsync(subject(i), u.noise[u.noiseUsed-size:u.noiseUsed])
		u.check(err)
		open[i%window] = f
	}
}

func onSubject(subject string) func(int) string { return func(int) string { return subject } }

func numberedStream(i int) string { return "S" + strconv.Itoa(i) }

// addStreams makes streams with one message each.
func (u *backedUp) addStreams(n int) {
	for i := range n {
		u.create(jetstream.StreamConfig{Name: numberedStream(i)})
	}
	u.add(n, everydayPayload, numberedStream)
}

func (u *backedUp) keys() {
	n := u.scaled(1_000_000)
	key := func(i int) string { return "$KV.KEYS." + strconv.Itoa(i) }
	_, err := u.js.CreateKeyValue(u.ctx, jetstream.KeyValueConfig{Bucket: "KEYS"})
	u.check(err)
	u.add(n, queuePayload, key)
	u.begin(time.Hour)
	u.values["sent_kib"] = u.perInterval("sent_bytes_total", func() {
		u.add(100, queuePayload, func(int) string { return key(rand.IntN(n)) })
	}) / 1024
}

func (u *backedUp) requests() {
	n := u.scaled(1000)
	u.addStreams(n)
	u.begin(time.Hour)
	u.values["busy_requests"] = u.perInterval("requests_total", func() { u.add(n, everydayPayload, numberedStream) })
	u.values["idle_requests"] = u.perInterval("requests_total", func() {})
}

// space lets the jobs of each interval stay for one point.
func (u *backedUp) space() {
	const size = 1 << 10
	keep := max(u.shortened(32*time.Second), 2*time.Second)
	u.create(jetstream.StreamConfig{Name: "ALL"})
	jobs := u.create(jetstream.StreamConfig{Name: "JOBS", Retention: jetstream.WorkQueuePolicy})
	u.begin(keep)
	var stored []time.Time // the times at which the intervals were in the repository
	for start := time.Now(); time.Since(start) < 3*keep || u.values["space_factor"] == 0; {
		u.check(jobs.Purge(u.ctx))
		u.add(400, size, onSubject("JOBS"))
		u.add(100, size, onSubject("ALL"))
		u.awaitBackup()
		stored = append(stored, time.Now())
		if time.Since(start) < 2*keep {
			continue
		}
		kept := 1 // the last point before keep
		for kept < len(stored) && time.Since(stored[len(stored)-kept]) < keep {
			kept++
		}
		space, err := folderBytes(u.path("repository"))
		u.check(err)
		u.values["space_factor"] = max(u.values["space_factor"], float64(space)/float64((100*len(stored)+400*kept)*size))
	}
}

// folderBytes returns the size of all files in a folder, some of which may disappear.
func folderBytes(dir string) (n int64, err error) {
	err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			n += info.Size()
		} else if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return n, err
}

// releaseWait is the time that a server gets after the filling. It gives memory back to the system only when its last writes have ended.
const releaseWait = 30 * time.Second

// furtherMemory records by how much the peak during work exceeds that of the server at rest. The server gives the memory of the filling
// back first, so that the backup cannot hide in it. The load makes garbage of its own, which lets a large heap grow
// until its next collection. So the peak is also compared with that of plain, the same load before the backup. plain may be nil.
func (u *backedUp) furtherMemory(plain, work func()) {
	peak := func(work func()) (bytes int64) {
		peaks := samplePrivateMemory(u.target.PID)
		defer func() { bytes = peaks()[0] }()
		work()
		return 0
	}
	u.check(u.awaitCalm())
	u.check(u.pause(u.shortened(releaseWait)))
	rest := peak(func() {})
	var loaded int64
	if plain != nil {
		loaded = peak(plain)
	}
	most := peak(work)
	u.values["further_mb"] = float64(most-rest) / mebibyte
	if plain != nil {
		u.values["further_load_mb"] = float64(most-loaded) / mebibyte
	}
}

// fillLarge makes one stream of so many bytes at the full size.
func (u *backedUp) fillLarge(bytes float64) {
	const size = 16 << 10
	u.create(jetstream.StreamConfig{Name: "LARGE"})
	u.add(u.scaled(int(bytes/size)), size, onSubject("LARGE"))
}

func (u *backedUp) first() {
	u.prepare(func() { u.fillLarge(10e9) })
	u.check(os.RemoveAll(u.path("repository")))
	u.furtherMemory(nil, func() {
		start := time.Now()
		u.begin(time.Hour)
		u.values["time_s"] = time.Since(start).Seconds()
	})
}

// streams watches the folder, because each scrape of the metrics describes all streams, and leaves more garbage than an interval.
func (u *backedUp) streams() {
	n := u.scaled(10_000)
	u.addStreams(n)
	messages := n
	change := func() {
		u.add(100, everydayPayload, func(int) string { return numberedStream(rand.IntN(n)) })
		messages += 100
	}
	u.furtherMemory(func() {
		for range backupIntervals {
			change()
			u.check(u.pause(u.shortened(time.Second)))
		}
	}, func() {
		u.turnOn(time.Hour)
		before := u.awaitListed(messages)
		var after int64
		for range backupIntervals {
			change()
			after = u.awaitListed(messages)
		}
		u.values["sent_kib"] = float64(after-before) / backupIntervals / 1024
	})
	u.awaitBackup()
}

// awaitListed waits until the newest points have so many messages, and returns the size of the repository.
func (u *backedUp) awaitListed(messages int) int64 {
	for seen, end := 0, time.Now().Add(u.Patience); time.Now().Before(end); u.check(u.pause(backupPoll)) {
		indexes, err := filepath.Glob(u.path("repository/points/index-*"))
		u.check(err)
		if len(indexes) == seen {
			continue
		}
		c, err := readCatalog(u.ctx, u.path("repository"))
		u.check(err)
		left := messages
		for k := range c.Streams {
			left -= int(c.Summary(k).Last.Msgs)
		}
		seen = len(indexes)
		if left == 0 {
			size, err := folderBytes(u.path("repository"))
			u.check(err)
			return size
		}
	}
	u.check(fmt.Errorf("%w: the backup does not go on: %s", errSilent, u.target.why()))
	return 0
}

// readCatalog reads the points in a folder.
func readCatalog(ctx context.Context, dir string) (*backuprepo.Catalog, error) {
	store, _, err := objectstore.Open(objectstore.Options{To: dir})
	if err != nil {
		return nil, err
	}
	repository, err := backuprepo.NewRepository(store, "", nil)
	if err != nil {
		return nil, err
	}
	c, err := repository.ReadCatalog(ctx, backuprepo.ReadOptions{})
	if err != nil {
		return nil, err
	}
	return c, errors.Join(c.Damage...)
}
