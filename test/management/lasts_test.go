package management

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testdoc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The table of what lasts is in lasts_objects_test.go and lasts_messages_test.go, and its columns are
// in lasts_paths_test.go. This file checks the broker, the types and the manual against it.

// fate is what a path does with something: stays, unchecked, or the reason for an intended omission.
// An omission is checked too, so that the manual does not go stale.
type fate string

const (
	stays     fate = "yes"
	unchecked fate = "own" // each cluster, or each place of a queue, has its own
)

// fates has a decision for each of lastingPaths.
type fates []fate

func everywhere(f fate) fates { return slices.Repeat(fates{f}, len(lastingPaths)) }

// but returns f with another decision for the named paths.
func (f fates) but(other fate, paths ...string) fates {
	f = slices.Clone(f)
	for _, name := range paths {
		f[slices.IndexFunc(lastingPaths, func(p lastingPath) bool { return p.name == name })] = other
	}
	return f
}

// specimen is a row of the table for an object or a state of a message. Its functions get a name for
// their objects.
type specimen struct {
	title   string
	fates   fates
	covers  string   // the messageFields that hold the state
	types   []string // it runs once for each of these types of queue; nil for once
	renewed bool     // its entity lasts in meaning, but not field by field
	set     func(s *site, name, kind string)
	// It has lasted if all of these agree that are not nil. find returns a nil pointer for no.
	find func(m *meta.State, name string) meta.Entity
	now  func(s *site, name string) bool
	due  func(s *site, name string) bool // when timers of lastingDelay have fired
}

// fieldRow is a row of the table for fields of the objects that last.
type fieldRow struct {
	title  string // empty to leave it out of the manual
	fields string
	fates  fates
}

const (
	// lastingDelay outlasts every path. lastingAge passes before the path, and so tells a timer that
	// goes on from one that begins anew.
	lastingDelay = 60 * time.Second
	lastingAge   = 10 * time.Second
)

// trial is a specimen on its way through a path.
type trial struct {
	specimen
	name, kind string
	lasted     bool
}

func newTrials() (list []*trial) {
	for i, row := range slices.Concat(lastingObjects, lastingStates) {
		if row.types == nil {
			row.types = []string{"classic"}
		}
		for _, kind := range row.types {
			list = append(list, &trial{specimen: row, name: fmt.Sprint(kind, i), kind: kind})
		}
	}
	return list
}

// in returns the entity of the trial in m, or nil.
func (tr *trial) in(m *meta.State) meta.Entity {
	if tr.find == nil || reflect.ValueOf(tr.find(m, tr.name)).IsNil() {
		return nil
	}
	return tr.find(m, tr.name)
}

func TestWhatLasts(t *testing.T) {
	t.Parallel()
	for column, path := range lastingPaths {
		t.Run(path.name, func(t *testing.T) {
			if column > 0 {
				testwait.Long(t)
			}
			simulate(t, func(t *testing.T) { walkPath(t, column) })
		})
	}
}

func walkPath(t *testing.T, column int) {
	trials := newTrials()
	var before *meta.State
	s := lastingPaths[column].walk(t, func(s *site) {
		s.prepareSpecimens()
		for _, tr := range trials {
			tr.set(s, tr.name, tr.kind)
		}
		time.Sleep(lastingAge)
		before = s.state()
	})
	due, after := time.Now().Add(lastingDelay-lastingAge/2), s.state()
	checkClasses(t, column, trials, before)
	checkFields(t, column, trials, before, after)

	s.must(s.channel().Close()) // it may still have a delivery
	settle()
	for _, tr := range trials {
		tr.lasted = (tr.find == nil || tr.in(after) != nil) && (tr.now == nil || tr.now(s, tr.name))
	}
	time.Sleep(time.Until(due))
	for _, tr := range trials {
		lasted := tr.lasted && (tr.due == nil || tr.due(s, tr.name))
		if want := tr.fates[column]; want != unchecked && lasted != (want == stays) {
			t.Errorf("%s (%s): lasted is %t, and the table says: %s", tr.title, tr.name, lasted, want)
		}
	}
}

// checkClasses compares the table with the answers of the metadata.
func checkClasses(t *testing.T, column int, trials []*trial, m *meta.State) {
	var sampled [meta.NumClasses]bool
	for _, tr := range trials {
		e, asks, want := tr.in(m), lastingPaths[column].asks, tr.fates[column]
		if e == nil {
			if tr.find != nil {
				t.Errorf("%s: it was never there", tr.title)
			}
			continue
		}
		sampled[meta.ClassOf(e)] = true
		// Only the rejoin knows which side of the fork has made an exchange.
		if asks != 0 && want != unchecked && want != foreignRoute && m.Lasts(e, asks) != (want == stays) {
			t.Errorf("%s: State.Lasts is %t, and the table says: %s", tr.title, m.Lasts(e, asks), want)
		}
	}
	if class := slices.Index(sampled[:], false); class >= 0 {
		t.Errorf("lastingObjects has no specimen of meta.Class %d", class)
	}
}

// checkFields compares the objects that have lasted, field by field.
func checkFields(t *testing.T, column int, trials []*trial, before, after *meta.State) {
	sampled, compared, changes := map[string]bool{}, map[string]bool{}, map[string]string{}
	compare := func(was, is any) {
		now := valuesOf(is)
		for name, v := range valuesOf(was) {
			sampled[name] = sampled[name] || !v.IsZero()
			if is == nil {
				continue
			}
			compared[name] = compared[name] || !v.IsZero()
			if from, to := meaningOf(name, v), meaningOf(name, now[name]); from != to {
				changes[name] = from + " has become " + to
			}
		}
	}
	compare(before, after)
	for _, tr := range trials {
		if tr.fates[column] == stays && !tr.renewed {
			compare(tr.in(before), tr.in(after))
		} else {
			compare(tr.in(before), nil)
		}
	}
	for _, row := range lastingFields {
		for _, name := range fieldNames(row.fields) {
			switch want := row.fates[column]; {
			case want == unchecked:
			case !sampled[name] && !slices.Contains(row.fates, unchecked):
				t.Errorf("%s: no specimen sets it, so its loss would go unnoticed", name)
			case want == stays && changes[name] != "":
				t.Errorf("%s: %s", name, changes[name])
			case want != stays && compared[name] && changes[name] == "":
				t.Errorf("%s has lasted, and the table says: %s", name, want)
			}
		}
	}
}

// meaningOf prints the value of a field. JSON keeps neither the order of arguments nor the width of
// their numbers.
func meaningOf(field string, v reflect.Value) string {
	if !strings.HasSuffix(field, ".Arguments") {
		return fmt.Sprint(v)
	}
	table, err := wire.ParseTable(v.Bytes())
	byName := map[string]string{}
	for _, f := range table {
		f.Value.Kind = 0
		byName[f.Name] = fmt.Sprintf("%#v", f.Value)
	}
	return fmt.Sprint(byName, err)
}

// fieldNames expands "Queue: ID Name" to Queue.ID and Queue.Name.
func fieldNames(list string) (names []string) {
	kind := ""
	for word := range strings.FieldsSeq(list) {
		if name, ok := strings.CutSuffix(word, ":"); ok {
			kind = name
		} else {
			names = append(names, kind+"."+word)
		}
	}
	return names
}

// valuesOf returns the fields behind a pointer, which may be nil, without those that hold entities.
func valuesOf(pointer any) map[string]reflect.Value {
	all := map[string]reflect.Value{}
	var add func(prefix string, v reflect.Value)
	add = func(prefix string, v reflect.Value) {
		for f, value := range v.Fields() {
			switch {
			case entityIn(f.Type) != nil:
			case f.Anonymous:
				add(prefix, value)
			case f.Type.Kind() == reflect.Struct && f.Type.PkgPath() == v.Type().PkgPath():
				add(prefix+f.Name+".", value)
			default:
				all[prefix+f.Name] = value
			}
		}
	}
	if pointer != nil {
		v := reflect.ValueOf(pointer).Elem()
		add(v.Type().Name()+".", v)
	}
	return all
}

// entityIn returns the kind of entity that a pointer or a sorted.Tree holds, or nil.
func entityIn(t reflect.Type) reflect.Type {
	if get, ok := t.MethodByName("Get"); ok {
		t = get.Type.Out(0)
	}
	if t.Kind() == reflect.Pointer && t.Implements(reflect.TypeFor[meta.Entity]()) {
		return t.Elem()
	}
	return nil
}

// metadataFields returns the fields of a state, and of each kind of entity in it.
func metadataFields(state reflect.Type) []string {
	all := valuesOf(reflect.New(state).Interface())
	for _, f := range reflect.VisibleFields(state) {
		if kind := entityIn(f.Type); kind != nil {
			maps.Copy(all, valuesOf(reflect.New(kind).Interface()))
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// messageFields returns where a state of a message can be: in its record, in the engine, and in what
// the engine gives a backup or a standby.
func messageFields() (names []string) {
	engine := map[string]reflect.Type{}
	var reach func(t reflect.Type)
	reach = func(t reflect.Type) {
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			reach(t.Elem())
		case reflect.Struct:
			if t.PkgPath() == reflect.TypeFor[queue.Queue]().PkgPath() && engine[t.Name()] == nil {
				engine[t.Name()] = t
				for f := range t.Fields() {
					reach(f.Type)
				}
			}
		}
	}
	reach(reflect.TypeFor[queue.Queue]())
	for f := range engine["memBlock"].Fields() {
		if kind := f.Type.Kind(); kind > reflect.Complex128 { // one number says nothing of single messages
			names = append(names, "memBlock."+f.Name)
		}
	}
	for _, t := range []reflect.Type{reflect.TypeFor[block.Record](), reflect.TypeFor[queue.SavedRun](), reflect.TypeFor[queue.Update](),
		engine["attempts"], engine["death"]} {
		for f := range t.Fields() {
			names = append(names, t.Name()+"."+f.Name)
		}
	}
	return names
}

func TestWhatLastsIsDecided(t *testing.T) {
	t.Parallel()
	decided := fieldNames(engineBookkeeping)
	add := func(title, fields string, f fates) {
		if len(f) != len(lastingPaths) || slices.Contains(f, "") {
			t.Errorf("%s %s: want a decision for each path", title, fields)
		}
		decided = append(decided, fieldNames(fields)...)
	}
	for _, row := range lastingFields {
		add(row.title, row.fields, row.fates)
	}
	for _, row := range slices.Concat(lastingObjects, lastingStates) {
		add(row.title, row.covers, row.fates)
	}
	existing := append(metadataFields(reflect.TypeFor[meta.State]()), messageFields()...)
	for _, name := range existing {
		if !slices.Contains(decided, name) {
			t.Errorf("%s is new: say in lastingFields or lastingStates what each path does with it", name)
		}
	}
	for _, name := range decided {
		if !slices.Contains(existing, name) {
			t.Errorf("the table names %s, which does not exist", name)
		}
	}
}

func TestWhatLastsIsDocumented(t *testing.T) {
	t.Parallel()
	var properties []specimen
	for _, row := range lastingFields {
		if row.title != "" {
			properties = append(properties, specimen{title: row.title, fates: row.fates})
		}
	}
	rows := slices.Concat(lastingObjects, properties, lastingStates)
	var sections []string
	for column, path := range lastingPaths {
		table := omissionTable(rows, column)
		if path.page != "" {
			testdoc.Part(t, "../../docs/"+path.page, "left out by "+path.name, table)
			table = fmt.Sprintf("[Its own page](../%s) lists what it leaves out.\n", path.page)
		}
		sections = append(sections, "## "+strings.ToUpper(path.name[:1])+path.name[1:]+"\n\n"+table)
	}
	testdoc.Part(t, "../../docs/reference/what-lasts.md", "omissions", strings.Join(sections, "\n"))
}

func omissionTable(rows []specimen, column int) string {
	var reasons []fate
	titles := map[fate][]string{}
	for _, row := range rows {
		if f := row.fates[column]; f != stays && f != unchecked {
			if titles[f] == nil {
				reasons = append(reasons, f)
			}
			titles[f] = append(titles[f], row.title)
		}
	}
	if len(reasons) == 0 {
		return "It leaves nothing out.\n"
	}
	text := "| left out | why |\n| --- | --- |\n"
	if titles[onlyMessages] != nil { // the list would name nearly all kinds of definition
		titles[onlyMessages] = []string{"all but messages, their queues and the routes of their dead letters"}
	}
	for _, why := range reasons {
		text += fmt.Sprintf("| %s | %s |\n", strings.Join(titles[why], "; "), why)
	}
	return text
}
