//go:build containers

package containers

import (
	"fmt"
	"os"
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
od -An -N16 -tx1 /dev/urandom | tr -d ' ' > root/etc/machine-id
ln -s ../usr/lib/os-release root/etc/os-release
sed -i '/^# jetstream {/,/^# }/s/^# //; s/max_file_store: .*/max_file_store: 16M/' root/etc/peregrine/peregrine.conf
mv root/usr/local local
cp -L "$(command -v nats)" local/bin/nats
chmod -R go+rX root local`

func TestUnitUnderSystemd(t *testing.T) {
	p := manual.Open(t, "docs/installing.md", "Without a package")
	p.Shell(prepareRoot)
	root, name := filepath.Join(p.Dir, "root"), own("systemd")
	// systemd needs SYS_ADMIN for the unit's private view of the file system.
	run(t, name, "--network", "none", "--systemd", "always", "--cap-add", "SYS_ADMIN", "--tty",
		"--volume", "/usr:/usr:ro", "--volume", p.Dir+"/local:/usr/local:ro",
		"--env", "SYSTEMD_UNIT_PATH=/etc/systemd/system:/etc/units:/usr/local/lib/systemd/system",
		"--env", "SYSTEMD_GENERATOR_PATH=/etc/units/none",
		"--rootfs", root, "/usr/lib/systemd/systemd", "--unit", "multi-user.target")
	try := func(command string) (string, error) { return tryPodman("exec", name, "/bin/bash", "-c", command) }
	shell := func(command string) string {
		t.Helper()
		out, err := try(command)
		harness.Must(t, err)
		return out
	}
	await := func(command, want string) {
		t.Helper()
		harness.Poll(t, want+" from "+command, func() bool {
			out, _ := try(command)
			return strings.Contains(out, want)
		})
	}
	expect := func(property, want string) {
		t.Helper()
		if got := shell("systemctl show peregrine --value --property " + property); got != want {
			t.Errorf("%s is %s, want %s", property, got, want)
		}
	}
	const journal, pid = "journalctl --unit peregrine --output cat", "systemctl show peregrine --value --property MainPID"
	t.Cleanup(func() {
		if t.Failed() {
			log, err := try("journalctl --lines 60")
			t.Log(log, err)
		}
	})
	await("systemctl is-active multi-user.target systemd-journald | tr '\\n' ,", "active,active,")

	shell("systemctl enable --now peregrine")
	await(journal, "Server is ready")
	first := shell(pid)
	status := shell("cat /proc/" + first + "/status")
	if strings.Contains(status, "Uid:\t0\t") || !strings.Contains(status, "NoNewPrivs:\t1") {
		t.Errorf("the server runs without its restrictions:\n%s", status)
	}
	shell("grep -E ' /etc .* ro,| / .* ro,' /proc/" + first + "/mounts")
	shell("nats --timeout 1m stream add ORDERS --subjects orders --defaults && nats --timeout 1m pub -J orders 'two coffees'")

	config, err := os.OpenFile(root+"/etc/peregrine/peregrine.conf", os.O_WRONLY|os.O_APPEND, 0)
	harness.Must(t, err)
	_, err = fmt.Fprintln(config, "max_payload: 2MB")
	harness.Must(t, err)
	harness.Must(t, config.Close())
	shell("systemctl reload peregrine")
	await(journal, "Reloaded: max_payload = 2097152")
	expect("MainPID", first)

	shell("kill -KILL " + first)
	await(journal+" | grep -c 'Server is ready'", "2")
	expect("NRestarts", "1")
	await("nats stream get ORDERS 1", "two coffees")

	shell("systemctl stop peregrine")
	await(journal, "Entering lame duck mode")
	expect("ActiveState", "inactive")
	expect("Result", "success")
	shell("systemctl start peregrine")
	await("nats stream get ORDERS 1", "two coffees")
}
