#!/usr/bin/env bash
# Prints the counts of the tests in this folder, three times with the heuristics and three times without. The sources stay unchanged.
. "$(dirname "$0")/../common.sh"

# without FILE SED: changes a file for the second build.
overlay=
without() {
	sed "$2" "$1" >"$work/${1//\//_}"
	! cmp -s "$1" "$work/${1//\//_}" || { echo "$2 does not change $1" >&2 && exit 70; }
	overlay+="${overlay:+, }\"$1\": \"$work/${1//\//_}\""
}
without frontend/conn.go '/c\.paceReads(/d'
without cluster/replica/transport.go 's/t\.followers\.pace(id, p)/p/'
without admin/definitions/apply.go 's/^const inFlight = .*/const inFlight = 1/'
echo "{\"Replace\": {$overlay}}" >"$work/overlay.json"

counts() { go test "$@" -tags e2e -v -count 3 ./test/compare/heuristics | grep -E '^ *(--- |heuristics_test.go)'; }
echo "on:"
counts
echo "off:"
! counts -overlay "$work/overlay.json"
