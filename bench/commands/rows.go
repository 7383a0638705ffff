package main

import "slices"

// A row is one run of a command, or one request of the console. The rows run in their order, and each finds what those
// before it have left.
//
// In line and says, {name} stands for one of the values in trial.words.
type row struct {
	name string
	line string // the arguments of the command, with a space between them
	// page is the path and the body of a request of the console. A row has that or a line.
	page, body string
	stdin      string
	env        []string // further variables
	saveAs     string   // a file that keeps the standard output
	// says is a regular expression for the beginning or the end of the output. Its named groups become words.
	says    string
	leaves  string // a file that the command must write
	mayWarn bool   // the exit code 1 is no failure, because the machine may deserve a warning
	// endless says that the command is stopped once it has said that.
	endless bool
	// done, if set, tells when an endless command that says nothing has done its job.
	done func(*trial) (bool, error)
	// run, if set, takes the place of trial.command.
	run func(*trial, row) (cost, error)

	job     job
	streams bool // its memory does not grow with its job
	etcd    etcdUse
	// prepare runs before the row, and is not measured.
	prepare func(*trial) error
	secure  bool // it needs users
	stopped bool // it needs the member to be stopped
}

// job says how the work of a row depends on the number of keys.
type job int

const (
	fixed job = iota
	linear
)

// etcdUse says what a row does in the run at etcd.
type etcdUse int

const (
	notAtEtcd etcdUse = iota
	etcdctl
	etcdutl
	fillsEtcd // Holdfast's command runs, and is not measured
)

const (
	lastKey = `{last}`
	undone  = `written or deleted`
)

var rows = slices.Concat(readRows, fileRows, smallRows, snapshotRows, pageRows, deletionRows, archiveRows,
	accessRows, stoppedRows)

var readRows = []row{
	{name: "load", line: "load first.yaml", says: `Created {keys} keys`, job: linear, etcd: fillsEtcd},
	{name: "get --prefix", line: "get --prefix /svc/", says: lastKey, job: linear, etcd: etcdctl},
	{name: "get --keys-only", line: "get --prefix /svc/ --keys-only", says: lastKey, job: linear, etcd: etcdctl},
	{name: "get -w json", line: "get --prefix {part} -w json", saveAs: "dump.json", says: `"count":{partKeys}`,
		job: linear, etcd: etcdctl},
	{name: "get --limit", line: "get --prefix /svc/ --limit=1", says: `{first}`, job: linear, etcd: etcdctl}, // it counts
	{name: "get --at", line: "get --prefix /svc/ --at={revision}", says: lastKey, job: linear},
	{name: "watch --rev", line: "watch --prefix /svc/ --rev=1", says: lastKey, endless: true, job: linear, etcd: etcdctl},
	{name: "ls", line: "ls /svc/", says: `/svc/team-09/`, job: linear, streams: true},
	{name: "find", line: "find team-09 /svc/", says: lastKey, job: linear, streams: true},
	{name: "du", line: "du /svc/", says: `/svc/team-0`, job: linear, streams: true},
	{name: "history of a key", line: "history {first} --value", says: `put`},
	{name: "history --prefix", line: "history --prefix /svc/", says: `put`, job: linear, streams: true},
	{name: "history --limit=0", line: "history --prefix /svc/ --limit=0", says: `put .*/svc/team-`, job: linear,
		streams: true},
	{name: "endpoint hashkv", line: "endpoint hashkv", says: `, \d+`, job: linear, streams: true, etcd: etcdctl},
}

var fileRows = []row{
	{name: "export", line: "export /svc/", says: `# end of export`, job: linear, streams: true},
	{name: "export -w json", line: "export /svc/ -w json", saveAs: "export.json", says: `"prefix"`, job: linear,
		streams: true},
	{name: "load --dry-run", line: "load first.yaml --dry-run", says: `create 0 keys, change 0`, job: linear},
	{name: "load --dry-run, JSON", line: "load export.json --dry-run", says: `create 0 keys, change 0`, job: linear},
	{name: "load --dry-run, a dump", line: "load dump.json --dry-run", says: `create 0 keys, change 0`, job: linear},
	{name: "export to a folder", line: "export {part} folder", leaves: "folder/current", job: linear},
	{name: "export --follow", line: "export {part} followed --follow -- echo reloaded", says: `(?m)^reloaded`,
		endless: true, job: linear},
	{name: "load --dry-run, all differ", line: "load second.yaml --dry-run", says: `--if-plan=(?P<plan>\w+)`,
		job: linear},
	{name: "load --if-plan", line: "load second.yaml --if-plan={plan}", job: linear,
		says: `--undo=(?P<undo>\S+) \S+ --if-plan=(?P<plan>\w+)`},
	{name: "load --undo", line: "load --undo={undo} /svc/ --if-plan={plan}", says: `changed {keys} `, job: linear},
	{name: "load, all differ", line: "load third.yaml", says: `changed {keys} `, job: linear, etcd: fillsEtcd,
		prepare: (*trial).dropHistory},
	{name: "export to a folder, again", line: "export {part} followed -- echo reloaded", says: `(?m)^reloaded`,
		job: linear},
	{name: "load of a folder", line: "load folder/current/ {part}", says: `changed {partKeys} `, job: linear},
	{name: "compaction", line: "compaction --physical {revision}", says: `compacted`, job: linear, streams: true,
		etcd: etcdctl},
	{name: "defrag --purge", line: "defrag --purge", says: `\w`, job: linear, streams: true},
	{name: "make-mirror", line: "make-mirror --prefix={part} --dest-prefix=/mirror/ {destTrust} {destUser} {endpoint}",
		endless: true, done: (*trial).isMirrored, job: linear, etcd: etcdctl},
}

var smallRows = []row{
	{name: "put", line: "put /one value", says: `OK`, etcd: etcdctl},
	{name: "get", line: "get /one", says: `value`, etcd: etcdctl, run: (*trial).medianRun},
	{name: collectingRow, line: "get /one", env: []string{"GOGC=100"}, says: `value`, run: (*trial).medianRun},
	{name: "edit", line: "edit /one", says: `OK`},
	{name: "txn", line: "txn", stdin: "version(\"/one\") > \"0\"\n\nput /one again\n\n\n", says: `SUCCESS`,
		etcd: etcdctl},
	{name: "del", line: "del /one", says: `1`, etcd: etcdctl},
	{name: "undelete", line: "undelete /one --yes", says: undone},
	{name: "lock", line: "lock /door -- echo held", says: `held`, etcd: etcdctl, run: (*trial).medianRun},
	{name: "lock --limit", line: "lock /slots --limit=2 --holder=h --keep=1h", says: `/slots`},
	{name: "unlock", line: "unlock /slots --holder=h", says: `\w`},
	{name: "elect", line: "elect /boss candidate", says: `candidate`, endless: true, etcd: etcdctl},
	{name: "register", line: "register /service up -- echo registered", says: `registered`},
	{name: "lease grant", line: "lease grant 3600", says: `lease (?P<lease>\w+) granted`, etcd: etcdctl},
	{name: "lease keep-alive", line: "lease keep-alive --once {lease}", says: `keepalived`, etcd: etcdctl,
		prepare: (*trial).attachKeys},
	{name: "lease list", line: "lease list", says: `{lease}`, etcd: etcdctl},
	{name: "lease timetolive", line: "lease timetolive --keys {lease}", says: `/leased/`, job: linear, etcd: etcdctl},
	{name: "lease revoke", line: "lease revoke {lease}", says: `revoked`, job: linear, streams: true, etcd: etcdctl},
	{name: "status", line: "status", says: `voting member is up`, mayWarn: true},
	{name: "doctor", line: "doctor", says: `\w`, mayWarn: true, job: linear, streams: true},
	{name: "top", line: "top", says: `MOST WRITTEN`},
	{name: "events", line: "events", says: `\w`},
	{name: "context save", line: "context save bench --endpoints={endpoint}", says: `bench`},
	{name: "secret new", line: "secret new secret", says: `secret`},
	{name: "certificate issue", line: "certificate issue root --secret-file=secret --dir=issued", says: `root\.crt`},
	{name: "key new", line: "key new master.key", says: `master\.key`},
	{name: "man --html", line: "man --html --dir=manual", leaves: "manual/index.html"},
	{name: "tenant add", line: "tenant add team --prefix=/teams/ --out=logins", says: `team\.json`, secure: true},
	{name: "tenant list", line: "tenant list", says: `/teams/`, secure: true},
	{name: "tenant remove", line: "tenant remove team --delete-keys --yes", says: `team`, secure: true},
}

var snapshotRows = []row{
	{name: "snapshot save", line: "snapshot save saved.db", says: `saved\.db`, job: linear, streams: true, etcd: etcdctl},
	{name: "snapshot status", line: "snapshot status saved.db", says: `, \d+, \d+`, job: linear, etcd: etcdutl},
	{name: "snapshot restore", line: "snapshot restore saved.db --data-dir=from-snapshot",
		says: `Made from-snapshot|restored snapshot`, job: linear, etcd: etcdutl},
	{name: outageRow, says: `Made .*started|restored snapshot`, job: linear, etcd: etcdutl, run: (*trial).restoreAndStart,
		line: "snapshot restore saved.db --data-dir={restored} --initial-cluster=default={restoredPeer} " +
			"--initial-advertise-peer-urls={restoredPeer}"},
	{name: "import", says: `imported`, job: linear, prepare: (*trial).planCopy,
		line: "import saved.db --data-dir=imported --initial-cluster=default={peer} " +
			"--initial-advertise-peer-urls={peer}"},
	{name: "verify", line: "verify --against={copy} {againstTrust} {againstUser}", says: `(?i)same|equal`,
		job: linear, streams: true, prepare: (*trial).startCopy},
	{name: "backup", line: "backup backups", says: `(?i)full`, job: linear, streams: true},
	{name: "backup, incremental", line: "backup backups", says: `changes\.backup`, prepare: (*trial).putMark},
	{name: "backup list", line: "backup list backups", says: `changes\.backup`},
	{name: "backup verify", line: "backup verify backups", says: `\w`, job: linear},
	{name: "restore", line: "restore backups --data-dir=restored", says: `restored`, job: linear},
}

// pageRows has the requests that the console's pages make when they open. The page Live only shows new changes.
var pageRows = []row{
	{name: "page: overview", page: "cluster", body: `{}`, says: `"members"`},
	{name: "page: keys", page: "v3/browse/level", body: `{"prefix":"{prefix64}","delimiter":"Lw==","limit":200}`,
		says: `"names"`},
	{name: "page: sizes of keys", page: "v3/browse/level", says: `"names"`, job: linear,
		body: `{"prefix":"{prefix64}","delimiter":"Lw==","limit":200,"figures":true}`},
	{name: "page: a key", page: "value", body: `{"key":"{first64}"}`, says: `"mod_revision"`},
	{name: "page: search", page: "v3/browse/search", body: `{"text":"team-09","limit":200}`, says: `"key`, job: linear},
	{name: "page: space", page: "v3/browse/largest", body: `{"delimiter":"Lw==","limit":20}`, says: `"key`, job: linear},
	{name: "page: history", page: "v3/history/versions", body: `{` + allKeys + `,"limit":100}`, says: `"versions"`,
		job: linear},
	{name: "page: leases", page: "v3/browse/leases", body: `{"limit":100}`, says: `"header"`},
	{name: "page: locks", page: "v3/browse/queues", body: `{"limit":100}`, says: `"header"`, job: linear},
	{name: "page: load", page: "v3/browse/load", body: `{"points":360}`, says: `"header"`},
	{name: "page: events", page: "v3/browse/events", body: `{}`, says: `"events"`},
	{name: "page: users", page: "v3/auth/user/list", body: `{}`, says: `root`, secure: true},
}

const allKeys = `"key":"{prefix64}","range_end":"{end64}"`

var deletionRows = []row{
	{name: "del --prefix", line: "del --prefix /svc/", says: `^{keys}\n`, job: linear, streams: true, etcd: etcdctl},
	{name: "page: deleted keys", page: "deleted", body: `{` + allKeys + `}`, says: `"fate":"returns"`, job: linear},
	{name: "undelete --prefix", line: "undelete --prefix /svc/ --yes", job: linear, streams: true,
		says: `--at=(?P<at>\d+) --exact --written=(?P<written>\S+)`},
	{name: "undelete, its undo", line: "undelete --prefix /svc/ --at={at} --exact --written={written} --yes", job: linear,
		says: `(?s)written or deleted: {keys}\..*--at=(?P<at>\d+) --exact --written=(?P<written>\S+)`},
	{name: "undelete --since", line: "undelete --prefix /svc/ --since={at} --yes", says: `written or deleted: {keys}\.`,
		job: linear},
	{name: "page: undo", page: "undelete", body: `{` + allKeys + `,"since":"{revision}","until":"{revision}"}`,
		says: `"restored":{partKeys},`, job: linear, prepare: (*trial).deletePart},
}

// archiveRows run at a member with an archive and an audit log. The other rows do not pay for those.
var archiveRows = []row{
	{name: "load, with an archive", line: "load first.yaml", says: `changed [1-9]`, job: linear,
		prepare: (*trial).restartWithArchive},
	{name: "get --from", line: "get --prefix /svc/ --from=archive", says: lastKey, job: linear,
		prepare: (*trial).awaitArchive},
	{name: "history --from", line: "history {first} --from=archive", says: `put`, job: linear},
	{name: "archive", line: "archive archive", says: `REVISIONS`},
	{name: "archive verify", line: "archive verify archive", says: `\w`, job: linear},
	{name: "restore of an archive", line: "restore archive --data-dir=from-archive", says: `from-archive`, job: linear},
	{name: "audit", line: "audit audit.log --prefix=/mark", says: `/mark`, job: linear, streams: true},
	{name: "audit verify", line: "audit verify audit.log", says: `\w`, job: linear, streams: true},
}

var stoppedRows = []row{
	{name: "hashkv", line: "hashkv {data}", says: `\d+`, job: linear, stopped: true},
	{name: "inspect store", line: "inspect store --check --data-dir={data}", says: `store is whole`, job: linear,
		stopped: true},
	{name: "inspect wal", line: "inspect wal --data-dir={data}", says: `log is whole`, job: linear,
		stopped: true},
	{name: "doctor --data-dir", line: "doctor --data-dir={data}", says: `\w`, mayWarn: true, job: linear,
		stopped: true},
	{name: "snapshot export", line: "snapshot export {data} exported.db", says: `exported\.db`, job: linear,
		stopped: true},
}
