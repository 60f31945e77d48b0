package main

// An edit changes the one place of a file in Go's sources that has the text at.
type edit struct {
	file, at string
	to       string // $0 stands for at
}

// edits connect Go's runtime to runtime.go.txt. All but the hash keys and the version have no effect
// without REPLAY_SCHEDULE.
var edits = []edit{
	{"runtime/proc.go", "\tfinishDebugVarsSetup()\n", "$0 replayInit()\n"},
	{"runtime/extern.go", "return buildVersion", `$0 + "-replay"`},

	// Chance: math/rand, crypto/rand, maps, select, and timers of one instant.
	{"runtime/rand.go", "func rand() uint64 {", "$0 if s := replayStream(); s != nil { return replayDraw(s) };"},
	{"runtime/vgetrandom_linux.go", "func vgetrandom(p []byte, flags uint32) (ret int, supported bool) {",
		"$0 if replay.on { for i := range p { p[i] = byte(rand()) }; return len(p), true };"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "replayRand32() % uint32(norder+1)"},
	// A timer keeps its rank, because a select starts its timers in the order of their addresses.
	{"runtime/time.go", "t.rand = cheaprand()", "if !replay.on { $0 }"},
	{"runtime/time.go", "t.arg = arg\n}", "t.rand = replayRand32(); $0"},
	{mapsFolder + "/runtime_alg.go", "hashkey[i] = uintptr(bootstrapRand())", "hashkey[i] = uintptr(replayKey(i))"},
	{mapsFolder + "/runtime_alg.go", "\tkey[i] = bootstrapRand()", "key[i] = replayKey(i)"},

	// The order of goroutines.
	{"runtime/synctest.go", "\tgp.bubble = bubble\n", "$0 replay.turn.set(gp)\n"},
	{"runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "$0 if replayHolds(gp, next) { return };"},
	{"runtime/proc.go", "func schedule() {", "$0 replaySchedule();"},
	{"runtime/proc.go", "func gosched_m(gp *g) {", "$0 replayYield(gp);"},
	{"runtime/coro.go", "setGNoWB(&mp.curg, gnext)", "$0; if replay.on && bubble != nil { replay.turn.set(gnext) }"},

	// Real time: the date, and how long a goroutine has waited for a mutex.
	{"runtime/time.go", "\treturn time_now()\n", "if replay.on { return replayDate, 0, nanotime() }; $0"},
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "$0 if replay.on { return 1 };"},

	// The collector.
	{"runtime/mgc.go", "func GC() {", "$0 bubble := replayLeave(); defer func() { replayReturn(bubble) }();"},
	{"runtime/mgc.go", "if poolcleanup != nil {", "if poolcleanup != nil && !replay.on {"},
	{"runtime/mheap.go", "func runtime_debug_freeOSMemory() {", "$0 if replay.on { return };"},

	// Addresses in the keys of maps.
	{"runtime/mheap.go", "\tzeroedBase uintptr\n", "$0 serials [heapArenaBytes / 8]uint32\n"},
	{"runtime/malloc.go", "func postMallocgcDebug(x unsafe.Pointer, elemsize uintptr, typ *_type) {",
		"$0 if replay.on && elemsize != 0 { replayAllocated(x, elemsize) };"},
	{"runtime/alg.go", "h uintptr) uintptr {\n\tif t.TFlag&abi.TFlagRegularMemory != 0 {",
		"h uintptr) uintptr { if replay.on && replayIsPointer(t) { return replayHash(*(*uintptr)(p), h) }\n" +
			"if t.TFlag&abi.TFlagRegularMemory != 0 && !(replay.on && t.Pointers()) {"},
}

// Each call of a map's hash function in this folder goes through maps.go.txt.
const (
	mapsFolder = "internal/runtime/maps"
	hashCall   = "typ.Hasher("
	hashDetour = "replayHash(typ, "
	// The code for keys of one word names its hash functions directly.
	wordHash   = "if memHashAESImplemented && UseAeshash {"
	wordDetour = "if replayHashes(typ) { word := key; hash = replayHash(typ, abi.NoEscape(unsafe.Pointer(&word)), m.seed) } else " + wordHash
)
