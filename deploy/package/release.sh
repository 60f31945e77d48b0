#!/usr/bin/env bash
# Makes a release of the commit that is checked out: static binaries, packages for Debian and RPM, lists of what is in them (CycloneDX) and
# checksums, all in dist/. The same commit gives the same files, wherever and however often it is built. VERSION names the release; without it the
# name comes from internal/release, followed by date and commit between releases. ARCHES are the processors (amd64 arm64).
# SYSTEMS are those besides Linux (darwin windows), which get archives only; it may be empty.
set -euo pipefail
cd "$(dirname "$0")/../.."

nfpm=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.46.3
md2man=github.com/cpuguy83/go-md2man/v2@v2.0.7

export GOFLAGS= CGO_ENABLED=0 LC_ALL=C TZ=UTC
commit=$(git rev-parse --short=12 HEAD)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH
time=$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)
version=${VERSION:-$(sed -n 's/^const Version = "\(.*\)"$/\1/p' internal/release/release.go)}
version=${version#v}
[[ $version != *-dev ]] || version+=+$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d).$commit
if [[ -n $(git status --porcelain) ]]; then
	echo "there are changes that are not committed: the release would not be that of $commit" >&2
	exit 1
fi

mkdir -p dist
rm -f dist/brokerd_* dist/SHA256SUMS
if [[ -f .git ]]; then # of git worktree: Go finds the commit in a clone only
	clone=$(mktemp -d)
	trap 'rm -rf "$clone"' EXIT
	git clone -q . "$clone/brokerd"
	"$clone/brokerd/deploy/package/release.sh"
	cp "$clone"/brokerd/dist/* dist/
	exit
fi
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
umask 022

# bom lists the modules in a program.
bom() {
	go version -m "$1" | awk -v name="$2" -v version="$version" '
		BEGIN {
			printf "{\n  \"bomFormat\": \"CycloneDX\",\n  \"specVersion\": \"1.5\",\n  \"version\": 1,\n"
			printf "  \"metadata\": {\"component\": {\"type\": \"application\", \"name\": \"%s\", \"version\": \"%s\"}},\n  \"components\": [", name, version
		}
		NR == 1 { item("golang", "stdlib", substr($NF, 3)) }
		$1 == "dep" { item("golang", $2, $3) }
		END { print "\n  ]\n}" }
		function item(type, module, v) {
			printf "%s\n    {\"type\": \"library\", \"name\": \"%s\", \"version\": \"%s\", \"purl\": \"pkg:%s/%s@%s\"}", n++ ? "," : "", module, v, type, module, v
		}'
}

# manual PAGE SECTION FILE... makes a page of documents.
manual() {
	local file
	{
		head -n 1 "$3" | grep -q '^%' || printf '%% %s %s\n\n' "${1^^}" "$2"
		for file in "${@:3}"; do cat "$file" && echo; done
	} | "$stage/go-md2man" | gzip -9n >"$stage/man/$1.$2.gz"
}

mkdir "$stage/man" "$stage/completion"
GOBIN=$stage go install -trimpath "$md2man"
GOBIN=$stage go install -trimpath "$nfpm"
manual brokerd 8 deploy/package/brokerd.md
manual brokerd.yaml 5 docs/reference/configuration.md
manual brokerctl 1 docs/brokerctl.md docs/load-generator.md docs/reference/commands.md
go build -trimpath -buildvcs=false -o "$stage/native/" ./cmd/brokerctl
for shell in bash zsh fish; do "$stage/native/brokerctl" completion "$shell" >"$stage/completion/brokerctl.$shell"; done

# archive SYSTEM ARCH DIRECTORY builds the programs into a directory, and packs them.
archive() {
	local name=dist/brokerd_${version}_$1_$2 suffix= program
	[[ $1 != windows ]] || suffix=.exe
	GOOS=$1 GOARCH=$2 go build -trimpath -buildvcs=true -ldflags "-s -w -X main.version=$version" -o "$3/" ./cmd/...
	for program in brokerd brokerctl; do bom "$3/$program$suffix" "$program" >"$name.$program.cdx.json"; done
	if [[ $1 == windows ]]; then # git gives all files the time of the commit
		git archive -9 -o "$name.zip" --add-file "$3/brokerd.exe" --add-file "$3/brokerctl.exe" HEAD LICENSE
	else
		tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -C "$3" -cf - brokerd brokerctl -C "$PWD" LICENSE |
			gzip -9n >"$name.tar.gz"
	fi
}

for arch in ${ARCHES:-amd64 arm64}; do
	for system in ${SYSTEMS-darwin windows}; do archive "$system" "$arch" "$stage/$system-$arch"; done
	archive linux "$arch" "$stage/$arch"
	mkdir -p "$stage/rootfs/usr/bin" "$stage/rootfs/data"
	cp "$stage/$arch"/* "$stage/rootfs/usr/bin/"
	cp LICENSE "$stage/rootfs/"
	tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=65534 --group=65534 --numeric-owner -C "$stage/rootfs" -cf - usr LICENSE data |
		gzip -9n >"dist/brokerd_${version}_linux_$arch.rootfs.tar.gz"
	# Package managers sort 1.0~dev before 1.0, and would take -dev for a revision.
	sed -e "s|@arch@|$arch|g; s|@version@|${version/-dev/\~dev}|g; s|@time@|$time|g; s|@stage@|$stage|g" \
		deploy/package/nfpm.yaml >"$stage/nfpm.yaml"
	for kind in deb rpm; do "$stage/nfpm" package --config "$stage/nfpm.yaml" --packager "$kind" --target "dist/brokerd_${version}_linux_$arch.$kind"; done
done
(cd dist && sha256sum brokerd_* >SHA256SUMS && cat SHA256SUMS)
