// Follows the lines of the manual that create the client.
const assert = require("assert/strict");
const { once } = require("events");

const app = client.namespace("app/");
const times = (count, f) => Promise.all(Array.from({ length: count }, (_, i) => f(i)));

async function keys() {
  await app.put("key").value("old");
  const { succeeded } = await app.if("key", "Value", "==", "old").then(app.put("key").value("new")).commit();
  await app.put("key").touch();
  assert.deepEqual([succeeded, await app.get("key").string()], [true, "new"]);
}

async function leaseAndWatch() {
  const watcher = await app.watch().key("leased").withPreviousKV().create();
  const events = Promise.all([once(watcher, "put"), once(watcher, "delete")]);
  const lease = app.lease(6, { autoKeepAlive: false });
  await lease.put("leased").value("value");
  await lease.keepaliveOnce();
  const [[put], [, previous]] = await events;
  assert.deepEqual([String(put.value), String(previous.value)], ["value", "value"]);
  await watcher.cancel();
}

async function lockAndSTM() {
  await app.lock("lock").do(() => assert.rejects(app.lock("lock").acquire(), /Failed to acquire/));
  await app.put("counter").value(0);
  await times(20, () => app.stm({ retries: 100 }).transact(async (tx) => tx.put("counter").value((await tx.get("counter").number()) + 1)));
  assert.equal(await app.get("counter").number(), 20);
}

async function election() {
  const first = app.election("election").campaign("first");
  await once(first, "elected");
  const observer = await app.election("election").observe();
  assert.equal(observer.leader(), "first");
  const second = app.election("election").campaign("second");
  await Promise.all([once(second, "elected"), once(observer, "change"), first.resign()]);
  assert.equal(observer.leader(), "second");
}

// The delete has more keys than one revision takes.
async function largeDelete() {
  for (let round = 0; round < 12; round++) {
    await times(100, (i) => app.put(`many/${round}/${i}`).value("").exec());
  }
  assert.equal(await app.getAll().prefix("many/").count(), 1200);
  assert.equal((await app.delete().prefix("many/")).deleted, "1200");
}

async function members() {
  assert.equal((await client.cluster.memberList({})).members.length, 3);
  assert.match((await client.maintenance.status()).version, /^3\./);
}

(async () => {
  for (const step of [keys, leaseAndWatch, lockAndSTM, election, largeDelete, members]) {
    console.log(step.name);
    await step();
  }
  console.log("done");
  process.exit(0);
})();
