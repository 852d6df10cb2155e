package metrics

import "peregrine/internal/seams/survey"

var backupMetrics = group[*survey.Backup]{
	title: "The backup, if there is one",
	rows: func(s *scrape, add func(*survey.Backup, ...string)) {
		if js := s.js.Value; js != nil && js.Backup != nil {
			add(js.Backup)
		}
	},
	metrics: []metric[*survey.Backup]{
		gauge("peregrine_backup_age_seconds", "Time since the backup had all changes of the streams that this server leads.",
			func(b *survey.Backup) float64 { return b.Age.Seconds() }),
		gauge("peregrine_backup_interval_seconds", "The option every.", func(b *survey.Backup) float64 { return b.Every.Seconds() }),
		counter("peregrine_backup_failures_total", "Failed attempts to upload, prune or verify, and findings of damage.",
			func(b *survey.Backup) float64 { return float64(b.Failures) }),
		gauge("peregrine_backup_failing", "1 if the last attempt to upload, to prune or to verify has failed.",
			func(b *survey.Backup) float64 { return truth(b.Error != "") }),
		counter("peregrine_backup_damage_total", "Times that this server has found the repository damaged, emptied or outdated.",
			func(b *survey.Backup) float64 { return float64(b.Damage) }),
		gauge("peregrine_backup_damaged_streams", "Streams that this server leads and whose newest restore point is damaged.",
			func(b *survey.Backup) float64 { return float64(b.DamagedStreams) }),
		counter("peregrine_backup_requests_total", "Calls to the repository. A listing counts once, whatever its length.",
			func(b *survey.Backup) float64 { return float64(b.Requests) }),
		counter("peregrine_backup_sent_bytes_total", "Bytes stored in the repository.",
			func(b *survey.Backup) float64 { return float64(b.Sent) }),
	},
}
