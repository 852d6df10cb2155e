package findings

import (
	"cmp"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

func (c *checkup) checkBackup(b *survey.Backup) {
	switch {
	case b == nil:
	case b.DamagedStreams > 0:
		c.of("backup").warn("", sample.Text(cmp.Or(b.Error, "They are getting a full backup. The log names the damage.")),
			"The backup of %d streams is damaged", b.DamagedStreams)
	case b.Behind() && b.Error == "":
		c.of("backup").warn("", "An upload takes longer than the interval. Check max_rate, and the speed of the repository.",
			"The backup is %v behind", b.Age.Round(time.Second))
	case b.Behind():
		c.of("backup").alarm("", sample.Text(b.Error), "The backup has stopped, and is %v behind", b.Age.Round(time.Second))
	case b.Error != "":
		c.of("backup").warn("", sample.Text(b.Error), "The backup has failed")
	}
}
