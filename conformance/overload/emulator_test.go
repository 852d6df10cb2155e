//go:build overload && linux

package overload

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"peregrine/conformance/harness"
)

var (
	kernel       = flag.String("kernel", "", "Linux image with built-in NVMe and ext4 for the row v2; empty: Debian's cloud kernel in /boot")
	emulatedRows = flag.String("emulated-rows", "unread,seeds", "rows that the row v2 runs")
	emulatedCPUs = flag.Int("emulated-cpus", 2, "CPUs of the row v2; on a busy host, one is faster")
	inEmulator   = flag.Bool("in-emulator", false, "judge only survival; the row v2 sets it")
)

const emulatorInit = `#!/busybox sh
/busybox mkdir -p /bin /proc /sys /dev /tmp; /busybox --install -s /bin; export PATH=/bin
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev; mount -t cgroup2 groups /sys/fs/cgroup
ip link set lo up; ulimit -n 100000; echo +cpu +memory >/sys/fs/cgroup/cgroup.subtree_control
echo 600000 700000 800000 >/proc/sys/net/ipv4/tcp_mem # or the clients' own buffers make the kernel drop packets
for i in $(seq 30); do [ -b /dev/nvme0n1 ] || sleep 1; done
mount -t ext4 /dev/nvme0n1 /tmp && PEREGRINE_BIN=/peregrine SEED=%d /overload -test.v -in-emulator %s && echo ALL ROWS HOLD
poweroff -f
`

// underCgroupV2 runs rows in an emulated machine without a network card. Version 1 does not charge socket buffers.
func underCgroupV2(t *testing.T) {
	image := *kernel
	if image == "" {
		found, _ := filepath.Glob("/boot/vmlinuz-*-cloud-amd64")
		if len(found) == 0 {
			t.Fatal("this row needs KERNEL=, or Debian's package linux-image-cloud-amd64")
		}
		image = found[0]
	}
	self, err := os.Executable()
	harness.Must(t, err)
	dir := t.TempDir()
	flags := fmt.Sprintf("-rows=%s -seeds=%d -seed-time=%v -mib=%d -servers=%d -growths=%s",
		*emulatedRows, (*seedCount+3)/4, *seedTime, *seedMiB, *seedServers, *seedGrowths)
	harness.Must(t, os.WriteFile(filepath.Join(dir, "init"), fmt.Appendf(nil, emulatorInit, harness.Seed(t)+uint64(*seedCount), flags), 0o700))
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `
		cp "$1" "$0/overload"; cp "$2" "$0/peregrine"; cp "$3" "$0/kernel"; cp "$(command -v busybox)" "$0"; cd "$0"
		printf '%s\n' init busybox overload peregrine | cpio --quiet -o -H newc >initrd
		truncate -s 8G disk; mkfs.ext4 -q -E lazy_itable_init=1,lazy_journal_init=1 disk
		exec qemu-system-x86_64 -accel tcg -cpu max -smp "$4" -m 4096 -nic none -nographic -no-reboot -kernel kernel -initrd initrd \
			-drive file=disk,format=raw,if=none,id=disk,cache=unsafe -device nvme,drive=disk,serial=1 \
			-append 'console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests'`,
		dir, self, harness.Binary(t, harness.Peregrine), image, fmt.Sprint(*emulatedCPUs))
	var out bytes.Buffer
	cmd.Stdout = io.MultiWriter(&out, t.Output())
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v\nThis row needs qemu-system-x86, busybox-static, cpio, mkfs.ext4, and static binaries for amd64.", err)
	}
	passed := bytes.Contains(out.Bytes(), []byte("ALL ROWS HOLD"))
	judge(t, "the rows "+*emulatedRows+" hold", fmt.Sprint(passed), "true", passed)
}
