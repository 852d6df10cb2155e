// Package promise checks that the data directories and backups of earlier releases open with all their content.
package promise
