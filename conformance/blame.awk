# Decides whether nats-server alone has caused all failures of a run.
#
# The first file has the lines "package test use" that harness/runs.go writes. The second file is the output of go test.
# With the exit status 0, the output has a line "package test" for each failed top-level test.

FILENAME == ARGV[1] {
	used[$1, $2, $3] = 1
	for (name = $2; name != ""; name = parent(name)) usedWithin[$1, name, $3] = 1
	next
}

/^ *--- FAIL: / { failed[++n] = $3 }

# This line ends the output of a failed package. The failed subtests of a test follow that test, and explain its failure.
/^FAIL\t/ {
	if (n == 0) final = 1
	for (i = 1; i <= n; i++) {
		explained = i < n && index(failed[i + 1], failed[i] "/") == 1
		if (!explained && !onlyReference($2, failed[i])) final = 1
		if (parent(failed[i]) == "") {
			print $2, failed[i]
			tests++
		}
	}
	n = 0
}

END { exit final || n > 0 || tests == 0 || tests > 3 }

function parent(test) {
	return sub("/[^/]*$", "", test) ? test : ""
}

# A test depends on its own servers, on those of its subtests, and on those of its parents.
function onlyReference(package, test,    found) {
	if ((package, test, "peregrine") in usedWithin) return 0
	for (; test != ""; test = parent(test)) {
		if ((package, test, "peregrine") in used) return 0
		if ((package, test, "only-reference") in used) return 1
		if ((package, test, "reference") in used) found = 1
	}
	return found
}
