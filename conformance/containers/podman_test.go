//go:build containers

package containers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// own returns a name that no other run uses.
func own(name string) string { return fmt.Sprintf("peregrine-check-%d-%s", os.Getpid(), name) }

// tryPodman returns the standard output of podman. The error has its standard error.
func tryPodman(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*harness.Patience) // cleanups run after the end of the test's context
	defer cancel()
	var complaint strings.Builder
	cmd := exec.CommandContext(ctx, "podman", args...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("podman %s: %w\n%s%s", strings.Join(args, " "), err, out, &complaint)
	}
	return strings.TrimSpace(string(out)), err
}

func podman(t *testing.T, args ...string) string {
	t.Helper()
	out, err := tryPodman(args...)
	harness.Must(t, err)
	return out
}

// removeAtEnd removes a container, image, volume or network when the test ends.
func removeAtEnd(t *testing.T, kind, name string) {
	t.Cleanup(func() {
		if _, err := tryPodman(kind, "exists", name); err != nil {
			return
		}
		if kind == "container" {
			if t.Failed() {
				log, _ := exec.Command("podman", "logs", "--tail", "30", name).CombinedOutput()
				t.Logf("log of %s:\n%s", name, log)
			}
			_, _ = tryPodman("kill", name) // it may have ended
		}
		if _, err := tryPodman(kind, "rm", "--force", name); err != nil {
			t.Error(err)
		}
	})
}

// run starts a container. Podman's default limits are above those that some machines allow, and crun refuses hybrid control groups.
func run(t *testing.T, name string, args ...string) {
	t.Helper()
	removeAtEnd(t, "container", name)
	podman(t, slices.Concat([]string{
		"run", "--runtime", "runc", "--detach", "--pull", "never", "--name", name, "--ulimit", "nofile=4096:4096", "--ulimit", "nproc=4096:4096",
	}, args)...)
}

func inspect(t *testing.T, name, field string) string {
	t.Helper()
	return podman(t, "inspect", "--format", "{{"+field+"}}", name)
}
