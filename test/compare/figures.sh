# How the scripts make tables. Each run has added a line to the files $work/ROW.BROKER.WHAT.
# shellcheck shell=bash disable=SC2154 # the scripts set the variables

# figure ROW BROKER WHAT: the median of the runs, 0 without any.
figure() { touch "$work/$1.$2.$3" && median <"$work/$1.$2.$3"; }

# shown ROW BROKER WHAT [DIVISOR]: a figure for a table. pair is for both brokers.
shown() { if [[ -s $work/$1.$2.$3 ]]; then rounded "$(figure "$1" "$2" "$3")" "${4:-1}"; else echo -; fi; }
pair() { echo "$(shown "$1" brokerd "${@:2}") / $(shown "$1" RabbitMQ "${@:2}")"; }
faster() { rounded "$(figure "$1" brokerd rate)" "$(figure "$1" RabbitMQ rate)"; }

# cheaper ROW [WHAT]: how many times less brokerd takes, by default of CPU time.
cheaper() {
	local what=${2:-cpu}
	if [[ -s $work/$1.RabbitMQ.$what ]]; then rounded "$(figure "$1" RabbitMQ "$what")" "$(figure "$1" brokerd "$what")"; else echo -; fi
}

# spread ROW BROKER [WHAT [DIVISOR]]: a figure, by default the rate, with the range of the runs. spreads is for both brokers.
spread() {
	local what=${3:-rate} all=()
	printf %s "$(shown "$1" "$2" "$what" "${4:-1}")"
	[[ ! -e $work/$1.$2.$what ]] || mapfile -t all < <(sort -g "$work/$1.$2.$what")
	((${#all[@]} < 2)) || printf ' (%s–%s)' "$(rounded "${all[0]}" "${4:-1}")" "$(rounded "${all[-1]}" "${4:-1}")"
	[[ ! -e $work/$1.$2.broken ]] || echo " (failed)"
}
spreads() { echo "$(spread "$1" brokerd "${@:2}") / $(spread "$1" RabbitMQ "${@:2}")"; }

# skipped ROW: a remark if brokerd wrote less than half of the persistent bodies, whose size is in $work/ROW.size.
skipped() {
	[[ -s $work/$1.size ]] || return 0
	awk -v written="$(figure "$1" brokerd bytes)" 'written < $1 / 2 {print " (most writes skipped)"}' "$work/$1.size"
}

conditions() {
	echo "Commit \`$commit\`${rabbit_version:+ and RabbitMQ $rabbit_version} on $(machine), which also run the load generator."
	if ((runs > 1)); then echo "Medians of $runs runs of $seconds s, with the range in brackets."; else echo "One run of $seconds s for each figure."; fi
}

# fill FILE BEGIN END: replaces the lines between two comments by standard input.
fill() {
	cat >"$work/part"
	awk -v part="$work/part" -v from="<!-- $2 -->" -v to="<!-- $3 -->" '
		$0 == to { skip = 0 }
		!skip { print }
		$0 == from { skip = 1; while ((getline line < part) > 0) print line }
	' "$1" >"$work/filled"
	cat "$work/filled" >"$1"
}
