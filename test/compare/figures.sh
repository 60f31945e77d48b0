# How scenarios.sh and hosts.sh make tables. Each run has added a line to the files $work/ROW.BROKER.WHAT.
# shellcheck shell=bash disable=SC2154 # the scripts set the variables

# figure ROW BROKER WHAT: the median of the runs, 0 without any.
figure() { touch "$work/$1.$2.$3" && median <"$work/$1.$2.$3"; }

# shown ROW BROKER WHAT [DIVISOR]: a figure for a table. pair is for both brokers.
shown() { if [[ -s $work/$1.$2.$3 ]]; then rounded "$(figure "$1" "$2" "$3")" "${4:-1}"; else echo -; fi; }
pair() { echo "$(shown "$1" brokerd "${@:2}") / $(shown "$1" RabbitMQ "${@:2}")"; }
faster() { rounded "$(figure "$1" brokerd rate)" "$(figure "$1" RabbitMQ rate)"; }
cheaper() { if [[ -s $work/$1.RabbitMQ.cpu ]]; then rounded "$(figure "$1" RabbitMQ cpu)" "$(figure "$1" brokerd cpu)"; else echo -; fi; }

# spread ROW BROKER: the rate, with half the range of the runs.
spread() {
	local middle
	middle=$(figure "$1" "$2" rate)
	printf %s "$(shown "$1" "$2" rate)"
	sort -g "$work/$1.$2.rate" | awk -v m="$middle" 'NR == 1 {low = $1} {high = $1} END {if (NR > 1 && m) printf " ±%.0f%%", 50 * (high - low) / m}'
	[[ ! -e $work/$1.$2.broken ]] || echo " (failed)"
}

conditions() {
	echo "Commit \`$commit\`${rabbit_version:+ and RabbitMQ $rabbit_version} on $(nproc) cores ($(sed -n '/^model name/{s/.*: //p;q}' /proc/cpuinfo)), which also run the load generator."
	if ((runs > 1)); then echo "Medians of $runs runs of $seconds s."; else echo "One run of $seconds s for each figure."; fi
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
