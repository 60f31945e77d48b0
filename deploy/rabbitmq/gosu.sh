#!/bin/bash
# gosu and su-exec, which scripts for RabbitMQ's images use: runs a command as USER[:GROUP].
set -eu
if (($# < 2)); then
	echo "usage: ${0##*/} USER[:GROUP] COMMAND [ARGUMENT...]" >&2
	exit 1
fi
IFS=: read -r user group <<<"$1"
shift
user=${user:-$EUID}
# A number needs no entry in /etc/passwd.
IFS=: read -r name _ _ primary _ home _ <<<"$(getent passwd "$user")"
groups=--clear-groups
[[ -z $name || -n $group ]] || groups=--init-groups
HOME=${home:-/} exec setpriv --reuid "$user" --regid "${group:-${primary:-0}}" "$groups" -- "$@"
