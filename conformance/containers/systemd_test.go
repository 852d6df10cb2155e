//go:build containers

package containers

import (
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
	"peregrine/conformance/manual"
)

// The container has this machine's /usr, read-only, with an installation over /usr/local. Its systemd knows only the journal and
// empty targets, so no other service of this machine starts there.
const prepareRoot = `mkdir -p root/usr root/etc/units root/var/log root/tmp root/run
for folder in bin sbin lib lib64; do ln -s usr/$folder root/$folder; done
make install DESTDIR="$PWD/root" SYSCONFDIR=/etc
cp /usr/lib/systemd/system/systemd-journald{.service,.socket,-dev-log.socket} root/etc/units
for target in sysinit basic sockets network-online shutdown; do
	printf '[Unit]\nDefaultDependencies=no\n' > root/etc/units/$target.target
done
printf '[Unit]\nWants=systemd-journald.service\n' > root/etc/units/multi-user.target
echo 'root:x:0:0::/:/bin/sh' > root/etc/passwd
echo 'root:x:0:' > root/etc/group
printf 'passwd: files systemd\ngroup: files systemd\n' > root/etc/nsswitch.conf
od -An -N16 -tx1 /dev/urandom | tr -d ' ' > root/etc/machine-id
ln -s ../usr/lib/os-release root/etc/os-release
sed -i '/^# jetstream {/,/^# }/s/^# //; s/max_file_store: .*/max_file_store: 16M/' root/etc/peregrine/peregrine.conf
mv root/usr/local local
cp -L "$(command -v nats)" local/bin/nats
chmod -R go+rX root local`

const journal, mainPID = "journalctl --unit peregrine --output cat", "systemctl show peregrine --value --property MainPID"

// A systemdHost is a container with systemd, in which the package's script has not run yet.
type systemdHost struct {
	t    *testing.T
	page *manual.Page
	name string
}

func startSystemd(t *testing.T, name string) *systemdHost {
	p := manual.Open(t, "docs/installing.md", "Without a package")
	p.Shell(prepareRoot)
	p.Shell("cp " + filepath.Join(manual.Root(t), "packaging/scripts/prepare-service") + " local/bin")
	h := &systemdHost{t: t, page: p, name: own(name)}
	// systemd needs SYS_ADMIN for the unit's private view of the file system.
	run(t, h.name, "--network", "none", "--systemd", "always", "--cap-add", "SYS_ADMIN", "--tty",
		"--volume", "/usr:/usr:ro", "--volume", p.Dir+"/local:/usr/local:ro",
		"--env", "SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/systemd/system:/etc/units:/usr/local/lib/systemd/system",
		"--env", "SYSTEMD_GENERATOR_PATH=/etc/units/none",
		"--rootfs", filepath.Join(p.Dir, "root"), "/usr/lib/systemd/systemd", "--unit", "multi-user.target")
	t.Cleanup(func() {
		if t.Failed() {
			log, err := h.try("journalctl --lines 60")
			t.Log(log, err)
		}
	})
	h.await("systemctl is-active multi-user.target systemd-journald | tr '\\n' ,", "active,active,")
	return h
}

func (h *systemdHost) try(command string) (string, error) {
	return tryPodman("exec", h.name, "/bin/bash", "-c", command)
}

func (h *systemdHost) shell(command string) string {
	h.t.Helper()
	out, err := h.try(command)
	harness.Must(h.t, err)
	return out
}

func (h *systemdHost) fails(command string) {
	h.t.Helper()
	h.shell("! " + command)
}

func (h *systemdHost) await(command, want string) {
	h.t.Helper()
	harness.Poll(h.t, want+" from "+command, func() bool {
		out, _ := h.try(command)
		return strings.Contains(out, want)
	})
}

func (h *systemdHost) expect(property, want string) {
	h.t.Helper()
	if got := h.shell("systemctl show peregrine --value --property " + property); got != want {
		h.t.Errorf("%s is %s, want %s", property, got, want)
	}
}

func (h *systemdHost) storeMessage() {
	h.t.Helper()
	h.shell("nats --timeout 1m stream add ORDERS --subjects orders --defaults && nats --timeout 1m pub -J orders 'two coffees'")
}

const findMessage = "nats --timeout 1m stream get ORDERS 1 | grep 'two coffees'"

func TestUnitUnderSystemd(t *testing.T) {
	h := startSystemd(t, "systemd")
	const config = "/etc/peregrine/peregrine.conf"
	h.shell("prepare-service && chgrp peregrine " + config + " && chmod 640 " + config)
	h.shell("systemctl enable --now peregrine && nats pub ready now")
	first := h.shell(mainPID)
	status := h.shell("cat /proc/" + first + "/status")
	if !strings.Contains(status, "Uid:\t"+h.shell("id -u peregrine")+"\t") || !strings.Contains(status, "NoNewPrivs:\t1") {
		t.Errorf("the server runs without its restrictions:\n%s", status)
	}
	h.shell("grep -E ' /etc .* ro,| / .* ro,' /proc/" + first + "/mounts")
	h.storeMessage()

	h.shell("echo 'max_payload: 2MB' >> " + config + " && systemctl reload peregrine")
	h.await(journal, "Reloaded: max_payload = 2097152")
	h.shell("echo 'server_name: needs_a_restart' >> " + config)
	h.fails("systemctl reload peregrine")
	h.await(journal, "the reload has failed")
	h.expect("MainPID", first)
	h.expect("ActiveState", "active")

	h.shell("kill -KILL " + first)
	h.await(journal+" | grep -c 'Server is ready'", "2")
	h.expect("NRestarts", "1")
	h.shell(findMessage)

	h.shell("systemctl stop peregrine")
	h.await(journal, "Entering lame duck mode")
	h.expect("ActiveState", "inactive")
	h.expect("Result", "success")
	h.shell(`mkdir /etc/systemd/system/peregrine.service.d && cd /etc/systemd/system/peregrine.service.d &&
		printf '[Service]\nWatchdogSec=4\n' > short.conf && systemctl daemon-reload && systemctl start peregrine`)
	h.shell(findMessage)
	const lastPing = "systemctl show peregrine --value --property WatchdogTimestampMonotonic"
	h.await("test $("+lastPing+") -gt $(("+h.shell(lastPing)+" + 4000000)) && echo fed", "fed")
	h.expect("NRestarts", "0")
	h.shell("kill -STOP " + h.shell(mainPID))
	h.await(journal, "Watchdog timeout")
	h.await(journal+" | grep -c 'Server is ready'", "4")

	h.shell("systemctl stop peregrine && echo 'port: nonsense' >> " + config)
	h.fails("systemctl start peregrine")
}

// Version 0.4.0 has a dynamic user, whose data is in /var/lib/private.
func TestUpgradeFromADynamicUser(t *testing.T) {
	const lastWithDynamicUser = "032b0dbf"
	t.Setenv("PREVIOUS_REVISION", lastWithDynamicUser)
	previous, ok := harness.PreviousBinary(t)
	if !ok {
		t.Fatal("this checkout has no history")
	}
	h := startSystemd(t, "upgrade")
	const binary, unit = "local/bin/peregrine", "local/lib/systemd/system/peregrine.service"
	h.page.Shell("mkdir new && mv " + binary + " " + unit + " new && install -m 755 " + previous + " " + binary)
	h.page.Shell("git -C " + manual.Root(t) + " show " + lastWithDynamicUser + ":packaging/peregrine.service > " + unit)
	h.shell("systemctl daemon-reload && systemctl enable --now peregrine")
	h.await(journal, "Server is ready")
	h.storeMessage()
	h.shell("test -L /var/lib/peregrine")

	h.page.Shell("mv new/peregrine " + binary + " && mv new/peregrine.service " + unit)
	h.shell("prepare-service && grep ^peregrine: /etc/passwd")
	h.fails("systemctl reload peregrine")
	h.shell("nats --timeout 1m stream add LATER --subjects later --defaults") // the old process still owns its files

	h.shell("systemctl stop peregrine && mount --bind /var/lib/private/peregrine /var/lib/private/peregrine")
	h.fails("systemctl start peregrine")
	h.shell("umount /var/lib/private/peregrine && systemctl start peregrine")
	h.shell(findMessage)
	h.shell("nats --timeout 1m pub -J later tea && systemctl reload peregrine")
	h.shell("test $(stat -c %U /var/lib/peregrine/jetstream) = peregrine && test ! -L /var/lib/peregrine")
}
