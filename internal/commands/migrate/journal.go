package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"peregrine/internal/vfs"
)

// A phase tells the next run what it must do if this one is killed. Each phase is on disk before its actions begin.
//
//	copying ─▶ closing ─▶ committed ─▶ done
//	   ▲──undo────┘
type phase string

const (
	copying   phase = "copying"   // the endpoint leads to the source; drop the recorded copies
	closing   phase = "closing"   // the endpoint may be closed; undo
	committed phase = "committed" // the endpoint may lead to the target; open
	done      phase = "done"      // the endpoint has led to the target; only check the source
)

// journal is the state file of a cutover.
type journal struct {
	Phase phase `json:"phase"`
	// Accounts identifies the move by names and addresses. It has no credentials.
	Accounts []string `json:"accounts"`
	// Copies has the streams that the target may serve, by account and name.
	Copies map[string]map[string]recordedCopy `json:"copies,omitempty"`
	// Losses has what the rehearsal and later attempts have shown, see shownLosses.
	Rehearsed bool     `json:"rehearsed,omitempty"`
	Losses    []string `json:"losses,omitempty"`

	path string
}

// openJournal reads the file, or returns the state of a new move if there is none.
func openJournal(path string, accounts []Options) (*journal, error) {
	fresh := &journal{Phase: copying, path: path}
	for _, o := range accounts {
		fresh.Accounts = append(fresh.Accounts, strings.TrimSpace(o.Account+" from "+addresses(o.From.URL)+" to "+addresses(o.To.URL)))
	}
	slices.Sort(fresh.Accounts)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fresh, nil
	}
	if err != nil {
		return nil, err
	}
	j := &journal{path: path}
	switch {
	case json.Unmarshal(text, j) != nil || !slices.Contains([]phase{copying, closing, committed, done}, j.Phase):
		return nil, fmt.Errorf("%s is not the state file of a cutover", path)
	case slices.Equal(j.Accounts, fresh.Accounts):
		return j, nil
	case j.Phase == copying:
		return fresh, nil
	}
	return nil, fmt.Errorf("%s belongs to another move (%s: %s); name another file with --state", path, j.Phase, some(j.Accounts))
}

// addresses removes the credentials from a list of URLs.
func addresses(urls string) string {
	var list []string
	for url := range strings.SplitSeq(urls, ",") {
		list = append(list, strings.TrimSpace(url[strings.LastIndexByte(url, '@')+1:]))
	}
	return strings.Join(list, ",")
}

// save replaces the file atomically, and waits for the disk. After an error the file may have either phase.
func (j *journal) save(p phase) error {
	j.Phase = p
	text, err := json.MarshalIndent(j, "", "  ")
	if err != nil {
		return err
	}
	disk, err := vfs.OpenDisk(filepath.Dir(j.path), vfs.DiskOptions{})
	if err == nil {
		err = vfs.WriteFile(disk, filepath.Base(j.path), append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("writing the state file %s: %w", j.path, err)
	}
	return nil
}
