// Plants bugs in the course's Raft, to get the viewer of a failing run.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { place } from "./support.mjs";

export const MISSING_RESTRICTION = { lab: "2c", stage: "bad-network", file: "replication.py", old: "theirs >= ours and ", wrong: "" };

export const LOCAL_READS = {
  lab: "3a",
  stage: "old-leader",
  file: "store.py",
  old: "# Reads go through",
  wrong: `if event["command"][0] == "get" and self.role == "leader":
            return self.answer["reply"].append({**event, "result": self.execute(*event["command"])})
        #`,
};

export const SESSIONS_ONLY_ON_THE_LEADER = {
  lab: "3a",
  stage: "bad-network",
  file: "store.py",
  old: "self.sessions[str(client)] =",
  wrong: `if self.role == "leader": self.sessions[str(client)] =`,
};

export const WRONG_SNAPSHOT_TERM = { lab: "2d", stage: "model", file: "snapshots.py", old: `self.log[index]["term"]`, wrong: "self.term" };

export const SESSIONS_NOT_INSTALLED = {
  lab: "3b",
  stage: "bad-network",
  file: "compaction.py",
  old: `self.sessions = dict(`,
  wrong: `if self.term == 0: self.sessions = dict(`,
};

/** Returns a bug that runs the Python `statement` when a server gets entries. */
export function onEntries(stage, statement) {
  const handle = `
    def handle(self, event):
        if event.get("message", {}).get("entries"):
            ${statement}
        return super().handle(event)`;
  return { lab: "2b", stage, file: "server.py", old: /$/, wrong: handle };
}

/** Runs a stage on our Python solution with a bug, and returns the URL of its viewer. `lesson` is the program's path. */
export function failingRun(lesson, { lab, stage, file, old, wrong }) {
  const repository = mkdtempSync(join(place, "raft-"));
  const project = join(repository, "raft");
  const run = (cwd, ...words) => spawnSync(lesson, words, { cwd, encoding: "utf8" });
  assert.equal(run(repository, "new", ".", "--python", "--from", "3b").status, 0);
  cpSync(new URL("../../../talent-plan/solutions/3b/python", import.meta.url), project, { recursive: true });

  const source = readFileSync(join(project, file), "utf8");
  assert.notEqual(source.replace(old, wrong), source);
  writeFileSync(join(project, file), source.replace(old, wrong));

  const { stdout } = run(project, "--lesson", lab, "--stage", stage);
  const [, path] = /in your browser: (.*)/.exec(stdout) ?? assert.fail(stdout);
  return pathToFileURL(path).href;
}
