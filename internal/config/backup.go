package config

import (
	"crypto/fips140"
	"crypto/x509"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
)

// Backup has the options of the continuous backup. Its key files and authorities are read together with the configuration.
type Backup struct {
	To, Endpoint, Region           string
	CAFile                         string
	Credentials, CredentialsFile   string
	Addressing, StorageClass       string
	ServerSideEncryption, KMSKeyID string
	Every, Keep                    time.Duration
	KeyFile                        string
	PrevKeyFiles                   []string
	MaxRate                        int64
	NoReadBack                     bool

	Key         string   // content of KeyFile
	PrevKeys    []string // contents of PrevKeyFiles
	Authorities string   // content of CAFile
}

var backupOption = then(nested("backup", "expected backup to be a map, got %s", func(p *Peregrine) **Backup { return &p.Backup },
	&backupBlock,
	Spec{Unset: "none", Reload: Live, Log: "backup", Doc: "Continuous backup of all streams. See [backup.md](backup.md)."}), checkBackup)

var backupBlock = block[*Backup]{entries: []entry[*Backup]{
	text("to", func(b *Backup) *string { return &b.To },
		Spec{Unset: "required", Range: `"s3://bucket/prefix", or a directory`, Reload: Live, Log: "backup to",
			Doc: "Backup repository, shared by all servers in a cluster."}),
	text("endpoint", func(b *Backup) *string { return &b.Endpoint },
		Spec{Unset: "AWS", Range: `a URL such as "https://s3.example.com"`, Reload: Live, Log: "backup endpoint",
			Doc: "Object store endpoint."}),
	text("region", func(b *Backup) *string { return &b.Region },
		Spec{Unset: "`AWS_REGION`, or us-east-1", Reload: Live, Log: "backup region",
			Doc: "Bucket region."}),
	filePath("ca_file", func(b *Backup) *string { return &b.CAFile },
		Spec{Unset: "the system's", Reload: Live, Log: "backup ca_file", Use: "Authorities",
			Doc: "CA certificates for verifying the object store."}),
	text("credentials", func(b *Backup) *string { return &b.Credentials },
		Spec{Unset: "keys from the environment", Range: "`instance`", Reload: Live, Log: "backup credentials",
			Doc: "Fetch credentials from the instance or container metadata service."}),
	filePath("credentials_file", func(b *Backup) *string { return &b.CredentialsFile },
		Spec{Unset: "keys from the environment", Reload: Live, Log: "backup credentials_file",
			Doc: "File in `~/.aws/credentials` format, reread for each request."}),
	text("addressing", func(b *Backup) *string { return &b.Addressing },
		Spec{Unset: "virtual for AWS, Google and Alibaba, else path", Range: "`path` or `virtual`", Reload: Live, Log: "backup addressing",
			Doc: "Path-style or virtual-hosted-style bucket addressing."}),
	text("server_side_encryption", func(b *Backup) *string { return &b.ServerSideEncryption },
		Spec{Unset: "the bucket's default", Range: `"AES256" or "aws:kms"`, Reload: Live, Log: "backup server_side_encryption",
			Doc: "Server-side encryption to request for each upload."}),
	text("kms_key_id", func(b *Backup) *string { return &b.KMSKeyID },
		Spec{Unset: "the store's default key", Reload: Live, Log: "backup kms_key_id",
			Doc: "KMS key for `aws:kms` encryption."}),
	text("storage_class", func(b *Backup) *string { return &b.StorageClass },
		Spec{Unset: "the bucket's default", Reload: Live, Log: "backup storage_class",
			Doc: "Storage class of new objects. It must allow immediate reads."}),
	period("every", func(b *Backup) *time.Duration { return &b.Every },
		Spec{Default: `"1m"`, Reload: Live, Log: "backup every = %v", Use: "Every",
			Doc: "Interval between restore points for a stream that is changing."}),
	period("keep", func(b *Backup) *time.Duration { return &b.Keep },
		Spec{Default: `"7d"`, Reload: Live, Log: "backup keep = %v", Use: "Keep",
			Doc: "Retention period for restore points."}),
	notEmpty(filePath("key_file", func(b *Backup) *string { return &b.KeyFile },
		Spec{Unset: "no encryption; required if JetStream has an encryption key", Reload: Live, Log: "backup key_file", Use: "Key",
			Doc: "File containing the backup encryption key, at least 16 bytes long."})),
	texts("prev_key_files", "previous key files", func(b *Backup) *[]string { return &b.PrevKeyFiles },
		Spec{Unset: "none", Reload: Live, Log: "backup prev_key_files", Use: "PrevKeys",
			Doc: "Previous key files, used to decrypt older objects."}),
	bounded(size("max_rate", func(b *Backup) *int64 { return &b.MaxRate },
		Spec{Unset: "unlimited", Range: "1KB to 1TB", Reload: Live, Log: "backup max_rate",
			Doc: "Bandwidth limit between this server and the repository, in bytes per second."}), 1000, 1<<40),
	boolean("no_read_back", func(b *Backup) *bool { return &b.NoReadBack },
		Spec{Reload: Live, Log: "backup no_read_back = %v",
			Doc: "Do not download and verify message data once per `keep` period. " +
				"Verification still detects missing objects, but not corrupt message data."}),
}}

// periodMax keeps sums of times from overflowing.
const periodMax = 36500 * 24 * time.Hour

// period makes an option for a duration of at least a second, which may be in days.
func period(name string, at func(*Backup) *time.Duration, s Spec) entry[*Backup] {
	s.Range = "1s to 36500d, in s, m, h or d"
	e := duration(name, "", at, s)
	e.read = func(r *reader, k key, into any) {
		d, ok := ParsePeriod(k.Str)
		if !ok || d < time.Second {
			r.errorf(k.Value, "%s must be a time of at least 1s with a unit, such as 30s, 5m, 12h or 7d", name)
			return
		}
		*at(into.(*Backup)) = d
	}
	return e
}

// ParsePeriod parses a duration that may begin with days, such as 7d or 1d12h. It is at most a hundred years.
func ParsePeriod(text string) (d time.Duration, ok bool) {
	var days time.Duration
	if number, rest, found := strings.Cut(text, "d"); found {
		n, err := strconv.ParseUint(number, 10, 16)
		days = time.Duration(n) * 24 * time.Hour
		text = rest
		if err != nil {
			return 0, false
		} else if rest == "" {
			text = "0"
		}
	}
	d, err := time.ParseDuration(text)
	return days + d, err == nil && d >= 0 && d <= periodMax-days
}

func checkBackup(r *reader, k key, p *Peregrine) {
	b := p.Backup
	v := k.Value
	if b == nil {
		return
	}
	bucket, s3 := strings.CutPrefix(b.To, "s3://")
	u, err := url.Parse(b.Endpoint)
	switch bucket, _, _ = strings.Cut(bucket, "/"); {
	case strings.TrimSpace(b.To) == "":
		r.errorf(v, `backup needs a repository, such as to: "s3://bucket/prefix" or to: "/mnt/backup"`)
	case !s3 && strings.Contains(b.To, "://"), s3 && (len(bucket) < 3 || strings.ContainsAny(bucket, "@: ")):
		r.errorf(v, `to must be "s3://bucket/prefix" without keys, or a folder`)
	case !s3 && b.Endpoint+b.Region+b.CAFile+b.Credentials+b.CredentialsFile != "":
		r.errorf(v, `endpoint, region, ca_file and credentials are for a repository that begins with "s3://"`)
	case b.Endpoint != "" && (err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" || u.User != nil ||
		strings.Trim(u.Path, "/")+u.RawQuery != ""):
		r.errorf(v, `endpoint must be a scheme and a host, such as "https://s3.example.com"`)
	case !s3 && b.Addressing+b.ServerSideEncryption+b.StorageClass != "":
		r.errorf(v, `addressing, server_side_encryption and storage_class are for a repository that begins with "s3://"`)
	case !slices.Contains([]string{"", "path", "virtual"}, b.Addressing):
		r.errorf(v, "addressing must be path or virtual")
	case !slices.Contains([]string{"", "AES256", "aws:kms"}, b.ServerSideEncryption):
		r.errorf(v, `server_side_encryption must be "AES256" or "aws:kms"`)
	case b.KMSKeyID != "" && b.ServerSideEncryption != "aws:kms":
		r.errorf(v, `kms_key_id needs server_side_encryption: "aws:kms"`)
	case slices.Contains([]string{"GLACIER", "DEEP_ARCHIVE"}, strings.ToUpper(b.StorageClass)):
		r.errorf(v, "storage_class must allow immediate reads, because the servers read their backup")
	case b.Credentials != "" && b.Credentials != "instance":
		r.errorf(v, "credentials can only be instance; keys come from the environment, or from credentials_file")
	case b.Credentials != "" && b.CredentialsFile != "":
		r.errorf(v, "backup has both credentials and credentials_file")
	default:
		r.readBackupFiles(v, b)
	}
}

func (r *reader) readBackupFiles(v *grammar.Value, b *Backup) {
	read := func(option, file string) string {
		content, err := r.env.ReadFile(file)
		key, ok := BackupKey(content)
		if err != nil {
			r.errorf(v, "%s: %v", option, err)
		} else if !ok {
			r.errorf(v, "%s %s needs at least 16 bytes: make one with `openssl rand -hex 32`", option, file)
		}
		return key
	}
	if b.KeyFile != "" {
		b.Key = read("key_file", b.KeyFile)
	}
	b.PrevKeys = nil
	for _, file := range b.PrevKeyFiles {
		b.PrevKeys = append(b.PrevKeys, read("prev_key_files", file))
	}
	if b.CAFile != "" {
		content, err := r.env.readPEM(b.CAFile)
		b.Authorities = string(content)
		if err != nil {
			r.errorf(v, "ca_file: %v", err)
		} else if !x509.NewCertPool().AppendCertsFromPEM(content) {
			r.errorf(v, "ca_file %s has no certificate in PEM form", b.CAFile)
		}
	}
}

// BackupKey returns the key in the content of a key file: all but the line ends at its end. It reports whether that is long enough.
func BackupKey(content []byte) (key string, ok bool) {
	key = strings.TrimRight(string(content), "\r\n")
	return key, len(key) >= 16
}

func (o *Options) checkBackup() error {
	if b, j := o.peregrine().Backup, o.JetStream; b != nil && b.KeyFile == "" && j != nil && j.EncryptionKey != "" {
		return o.problemAt("peregrine.backup", "backup needs a key_file, because JetStream has an encryption key")
	}
	if b := o.peregrine().Backup; b != nil && b.KeyFile != "" && fips140.Enforced() {
		return o.problemAt("peregrine.backup", "backup cannot encrypt in FIPS 140-only mode: use GODEBUG=fips140=on, or remove key_file")
	}
	return nil
}
