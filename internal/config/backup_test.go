package config

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestBackupBlock(t *testing.T) {
	env := Env{ReadFile: func(path string) ([]byte, error) {
		if content, ok := map[string]string{"good": "0123456789abcdef\r\n", "short": "secret\n"}[path]; ok {
			return []byte(content), nil
		}
		return nil, os.ErrNotExist
	}}
	load := func(block, rest string) (*Backup, error) {
		o, _, err := Parse("peregrine { backup { "+block+" } }\n"+rest, "test", env)
		if err == nil {
			err = o.Complete()
		}
		if err == nil {
			err = o.Check()
		}
		if err != nil {
			return nil, err
		}
		return o.Peregrine.Backup, nil
	}
	times := func(block string, every, keep time.Duration) {
		t.Helper()
		if b, err := load(`to: "s3://bucket/a", `+block, ""); err != nil || b.Every != every || b.Keep != keep || b.Key != "0123456789abcdef" {
			t.Errorf("%s gives %+v, %v", block, b, err)
		}
	}
	const day = 24 * time.Hour
	times("key_file: good", time.Minute, 7*day)
	times("key_file: good, every: 5m, keep: 30d, max_rate: 50MB", 5*time.Minute, 30*day)
	times(`key_file: good, every: 1m30s, keep: "1d12h"`, 90*time.Second, 36*time.Hour)
	refused := func(block, rest, want string) {
		t.Helper()
		if _, err := load(block, rest); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%s gives %v, not %s", block, err, want)
		}
	}
	refused("every: 1s", "", "needs a repository")
	refused(`to: "gs://bucket"`, "", "or a folder")
	refused(`to: "s3://key:secret@bucket"`, "", "without keys")
	refused(`to: dir, region: eu`, "", "are for a repository")
	refused(`to: "s3://bucket", endpoint: "s3.example.com"`, "", "a scheme and a host")
	refused(`to: "s3://bucket", credentials: secret`, "", "only be instance")
	refused(`to: dir, addressing: path`, "", "are for a repository")
	refused(`to: "s3://bucket", addressing: dns`, "", "path or virtual")
	refused(`to: "s3://bucket", server_side_encryption: kms`, "", "AES256")
	refused(`to: "s3://bucket", kms_key_id: a`, "", "needs server_side_encryption")
	refused(`to: "s3://bucket", storage_class: GLACIER`, "", "immediate reads")
	for _, value := range []string{"500ms", "60000000", "10", "0", "true", `"-1d"`, "99999d", `"1d-23h"`} {
		refused("to: dir, every: "+value, "", "at least 1s")
	}
	refused("to: dir, key_file: short", "", "at least 16 bytes")
	refused("to: dir, prev_key_files: [good, none]", "", "prev_key_files: ")
	refused("to: dir", "jetstream { encryption_key: k }", "needs a key_file")
}
