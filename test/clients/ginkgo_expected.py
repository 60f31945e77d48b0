# ginkgo_expected.py NAMES REPORT...: fails unless every case in NAMES has passed in a JSON report.
import json, sys
def tidy(name): return " ".join(name.split())
specs = [s for path in sys.argv[2:] for suite in json.load(open(path)) for s in suite["SpecReports"]]
passed = {tidy(" ".join((s["ContainerHierarchyTexts"] or []) + [s["LeafNodeText"]])) for s in specs if s["State"] == "passed"}
expected = [tidy(line) for line in open(sys.argv[1])]
missing = [name for name in expected if name not in passed]
print(f"{len(expected) - len(missing)} of {len(expected)} expected cases passed", *missing, sep="\nnot passed: ")
sys.exit(bool(missing))
