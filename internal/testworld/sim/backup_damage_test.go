package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/commands/backups"
	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream"
	"peregrine/jetstream/store"
)

const drillEvery, drillKeep = time.Second, 32 * time.Second

// drillObjectsMax bounds the objects of a drill. With fewer, a sample wraps around.
const drillObjectsMax = 40

// A harm happens to one object. Only a lasting one changes the repository.
type harm struct {
	name    string
	lasting bool
	do      func(d *damageDrill, object string, data []byte)
}

var harms = []harm{
	{"removed", true, func(d *damageDrill, object string, _ []byte) { d.repository.Bucket.Replace(object, nil) }},
	{"flipped", true, func(d *damageDrill, object string, data []byte) {
		data[d.Random(object).IntN(len(data))] ^= 8
		d.repository.Bucket.Corrupt(object, data)
	}},
	{"truncated", true, func(d *damageDrill, object string, data []byte) {
		d.repository.Bucket.Corrupt(object, data[:len(data)/2])
	}},
	{"unreadable", true, func(d *damageDrill, object string, _ []byte) { d.repository.Bucket.MakeUnreadable(object) }},
	{"garbled once", false, func(d *damageDrill, object string, _ []byte) { d.misread(object, nil) }},
	{"not found once", false, func(d *damageDrill, object string, _ []byte) { d.misread(object, objects.ErrNotFound) }},
	{"unlisted once", false, func(d *damageDrill, object string, _ []byte) {
		d.repository.Mislist = func(list []objects.Info) []objects.Info {
			rest := slices.DeleteFunc(list, func(o objects.Info) bool { return o.Name == object })
			if len(rest) < len(list) {
				d.repository.Mislist = nil
			}
			return rest
		}
	}},
}

// TestEachBackupObjectIsHarmed harms each object of a repository in turn, before and after pruning, with and without a restart.
func TestEachBackupObjectIsHarmed(t *testing.T) {
	stride := 1
	if testing.Short() {
		stride = 97
	}
	skip := 0
	for _, servers := range []int{1, 3} {
		for _, h := range harms {
			for variant := range 4 {
				pruned := variant&1 != 0
				restart := variant&2 != 0
				for ; skip < drillObjectsMax; skip += stride {
					nth := skip
					t.Run(fmt.Sprintf("servers=%d,%s,pruned=%v,restart=%v,object=%d", servers, h.name, pruned, restart, nth), func(t *testing.T) {
						playBackup(t, servers, drillEvery, drillKeep, func(c *scene, repository *node.Repository) {
							d := newDamageDrill(c, repository, pruned)
							d.tempDir = t.TempDir
							d.run(h, nth, restart)
						})
					})
				}
				skip -= drillObjectsMax
			}
		}
	}
}

// damageDrill is one run, with a busy stream, an idle one and a deleted one.
type damageDrill struct {
	*scene
	repository *node.Repository
	last       map[string]int // the number of messages of each stream
	moments    []drillMoment
	tempDir    func() string
}

// A drillMoment is a time at which the backup has had all changes.
type drillMoment struct {
	at    int64
	last  map[string]int
	sound bool // a restore has been whole after the harm
}

func newDamageDrill(c *scene, repository *node.Repository, pruned bool) *damageDrill {
	d := &damageDrill{scene: c, repository: repository, last: map[string]int{}}
	for i, name := range []string{"BUSY", "IDLE", "GONE"} {
		c.create(name, "file", len(c.nodes))
		if len(c.nodes) > 1 {
			c.lead(name, c.nodes[i])
		}
	}
	d.change("BUSY", "IDLE", "GONE")
	if pruned {
		c.Sleep(drillKeep * 3 / 2)
		c.require(c.Counts["stored meta/base"] > 0, "no pruning")
	}
	d.change("BUSY")
	d.change("IDLE")
	c.call("STREAM.DELETE.GONE", "", nil)
	delete(d.last, "GONE")
	d.change()
	d.change("BUSY")
	return d
}

func (d *damageDrill) change(streams ...string) {
	for _, name := range streams {
		d.last[name]++
		d.publish(name, d.last[name], d.last[name])
	}
	d.Sleep(2 * drillEvery)
	d.moments = append(d.moments, drillMoment{at: d.Now(), last: maps.Clone(d.last)})
	d.Sleep(drillEvery / 2)
}

func (d *damageDrill) misread(object string, wrong error) {
	d.repository.Misread = func(name string, data []byte, err error) ([]byte, error) {
		if name != object {
			return data, err
		}
		d.repository.Misread = nil
		return []byte("<html>Down for maintenance</html>"), wrong
	}
}

func (d *damageDrill) reports() (n uint64) {
	for _, server := range d.nodes {
		n += server.BackupFigures().Damage
	}
	return n
}

func (d *damageDrill) run(h harm, nth int, restart bool) {
	contents := d.repository.Bucket.Contents()
	d.require(len(contents) <= drillObjectsMax, "the repository has %d objects", len(contents))
	if nth >= len(contents) && !testing.Short() {
		return // each object has had its turn
	}
	object := slices.Sorted(maps.Keys(contents))[nth%len(contents)]
	d.log = append(d.log, object+"\n")
	d.repository.Harmed = h.lasting
	h.do(d, object, bytes.Clone(contents[object]))
	d.runCommands(object, h.lasting)
	d.restoreMoments(h.lasting)
	if restart {
		d.endAll(node.Stop)
	}

	// The servers find the damage within keep, unless pruning removes it first. They heal it within two intervals.
	for end := d.Now() + int64(drillKeep); d.Now() < end && d.reports() == 0; {
		d.Sleep(drillEvery / 4)
	}
	d.require(d.reports() > 0 || len(d.check()) == 0, "no server reports %v", d.check())
	d.require(d.reports() == 0 || h.lasting, "one wrong answer counts as damage")
	d.Sleep(2 * drillEvery)
	d.require(d.restore(math.MaxInt64, d.last), "the newest restore point is still damaged")

	for range 6 {
		d.change("BUSY")
		d.moments[len(d.moments)-1].sound = true
		d.restoreMoments(h.lasting)
		d.Sleep(drillKeep / 4)
		d.requireCopies()
	}
	d.require(len(d.check()) == 0, "pruning leaves %v", d.check())
	d.awaitBackup(d.repository)
	for name := range d.repository.Bucket.Contents() {
		d.require(!strings.HasPrefix(name, "meta/notice"), "%s stays", name)
	}
	for _, server := range d.nodes {
		b := server.BackupFigures()
		d.require(b.Error == "" && b.DamagedStreams == 0 && b.Age <= 2*drillEvery && b.Damage <= 2, "in the end: %+v", b)
	}
}

// requireCopies demands that each sound index has a copy.
func (d *damageDrill) requireCopies() {
	lacking := func() (names []string) {
		contents := d.repository.Bucket.Contents()
		for _, name := range slices.Sorted(maps.Keys(contents)) {
			if rest, ok := strings.CutPrefix(name, "points/"); !ok || contents["copies/"+rest] != nil {
				continue
			}
			if data, err := d.repository.Bucket.Get(context.Background(), name, 0, 0); err == nil && backuprepo.Intact(name, 0, data) {
				names = append(names, name)
			}
		}
		return names
	}
	for _, name := range lacking() {
		d.Sleep(drillEvery / 4) // its copy may be on its way
		d.require(!slices.Contains(lacking(), name), "%s has no copy", name)
	}
}

// runCommands demands true exit statuses of check, of restore, and of restore with --accept-loss.
func (d *damageDrill) runCommands(object string, harmed bool) {
	ctx := context.Background()
	reader, err := backups.NewReader(&objects.Backup{Store: d.repository.Bucket, Key: d.repository.Key()})
	d.require(err == nil, "%v", err)
	checked := backups.Status(reader.Check(ctx))
	isMetadata := strings.HasPrefix(object, "points/") || strings.HasPrefix(object, "meta/base")
	isPack := strings.HasPrefix(object, "packs/")
	if !harmed {
		d.require(checked == backups.StatusSound, "the check of a sound repository ends with %d", checked)
		return
	}
	d.require(checked == backups.StatusDamaged || (checked == backups.StatusSound && !isMetadata), "the check ends with %d", checked)
	for _, salvage := range []bool{false, true} {
		result, err := reader.Into(ctx, backups.Selection{AcceptLoss: salvage}, d.tempDir(), new(jetstream.Options))
		status := backups.Status(result, err)
		d.require(status == backups.StatusSound || status == checked, "a restore ends with %d, the check with %d: %v", status, checked, err)
		if err != nil {
			d.require(!salvage, "a salvage restores nothing: %v", err)
			continue
		}
		known := map[string]int{}
		for _, s := range result.Streams {
			known[s.Stream] = int(s.Messages)
			for _, lost := range s.Lost {
				d.require(isPack && status == backups.StatusDamaged, "a restore ends with %d: %q", status, result.Losses)
				known[s.Stream] += int(lost[1] - lost[0] + 1)
			}
		}
		d.require(maps.Equal(known, d.last), "the restored and the lost messages are %v instead of %v", known, d.last)
		return
	}
}

// restoreMoments demands that no sound moment within keep is destroyed.
func (d *damageDrill) restoreMoments(harmed bool) {
	for i := range d.moments {
		if m := &d.moments[i]; m.at > d.Now()-int64(drillKeep) {
			whole := d.restore(m.at, m.last)
			d.require(whole || (harmed && !m.sound), "the restore point with %v is destroyed: %v", m.last, d.check())
			m.sound = whole
		}
	}
}

func (d *damageDrill) readRepository() *backuprepo.Repository {
	p, err := backuprepo.NewRepository(d.repository.Bucket, d.repository.Key(), nil)
	d.require(err == nil, "%v", err)
	return p
}

func (d *damageDrill) check() []error {
	c, err := d.readRepository().ReadCatalog(context.Background(), backuprepo.ReadOptions{})
	d.require(err == nil, "%v", err)
	damage, err := c.Check(context.Background(), func(uint64) {})
	d.require(err == nil, "%v", err)
	return damage
}

// restore reports whether a restore would succeed. It demands that a success is true, and that a check names the cause of a failure.
func (d *damageDrill) restore(at int64, want map[string]int) bool {
	ctx := context.Background()
	c, choices, err := d.readRepository().Choose(ctx, backuprepo.ReadOptions{}, at)
	d.require(err == nil, "%v", err)
	problems, err := c.Doubts(ctx, at, false)
	d.require(err == nil, "%v", err)
	got := map[string]int{}
	for _, ch := range choices {
		states, err := c.Resolve(ctx, ch.Point)
		if err == nil {
			_, _, err = states[0].Consumers(ctx)
		}
		if err == nil {
			err = states[0].Messages(ctx, func(m *store.Message) error {
				got[ch.Name]++
				d.require(bytes.Equal(m.Payload, numbered(ch.Name, got[ch.Name]).Payload), "%s has a wrong message %d", ch.Name, m.Seq)
				return nil
			})
		}
		problems = append(problems, err)
	}
	if err := errors.Join(problems...); err != nil {
		d.require(errors.Is(err, backuprepo.ErrDamaged) && len(d.check()) > 0, "a check finds nothing, but a restore fails: %v", err)
		return false
	}
	d.require(maps.Equal(got, want), "a restore succeeds with %v instead of %v", got, want)
	return true
}

func TestIdleServerNoticesAnEmptiedRepository(t *testing.T) {
	playBackup(t, 1, time.Minute, 7*24*time.Hour, func(c *scene, repository *node.Repository) {
		c.create("S", "file", 1)
		c.Sleep(2 * time.Minute)
		repository.Empty()
		c.Sleep(11 * time.Minute)
		c.require(c.nodes[0].BackupFigures().Damage == 1, "the loss is not counted")
		c.awaitBackup(repository)
	})
}

func TestRestartsDoNotStopPruning(t *testing.T) {
	playBackup(t, 1, time.Second, 4*time.Minute, func(c *scene, repository *node.Repository) {
		c.create("S", "file", 1)
		c.publish("S", 1, 2)
		c.awaitBackup(repository)
		c.call("STREAM.MSG.DELETE.S", `{"seq":1}`, nil)
		c.awaitBackup(repository)
		before := repository.Bucket.Contents()
		for end := c.Now() + int64(6*time.Minute); c.Now() < end; c.Sleep(15 * time.Second) {
			c.endAll(node.Stop)
		}
		for name := range repository.Bucket.Contents() {
			c.require(before[name] == nil || strings.HasPrefix(name, "meta/"), "%s is not pruned", name)
		}
	})
}
