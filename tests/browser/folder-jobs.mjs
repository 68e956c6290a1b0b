// Six jobs on folders. Each gets a site as in `jobs.mjs`, which may also have `root`, the only folder
// that the page's token allows, and `inspect(page, name)`, which checks a screen.
import assert from 'node:assert/strict';
import { must } from './jobs.mjs';
import { arrowTo, press } from './keyboard.mjs';

const GOOD = { host: 'db1', pool: '10', tls: 'on' };

/** Returns `write` and `read` for folders below the site's root. */
export function keysOf(site) {
  const { root = '' } = site;
  const list = async (folder) => JSON.parse(await must(site, 'GET', `/api/keys?prefix=${root}${folder}&count=true`));
  return {
    list,
    /** Writes keys as one revision. `null` deletes. */
    write(folder, values, client = 'ada') {
      const operations = Object.entries(values).map(([name, value]) => ({
        key: root + folder + name,
        ...(value === null ? { op: 'delete' } : { op: 'put', value }),
      }));
      return must(site, 'POST', '/api/txn', `{"then":${JSON.stringify(operations)}}`, client);
    },
    async read(folder, field = 'value') {
      const { keys } = await list(folder);
      return Object.fromEntries(keys.map((record) => [record.key.slice((root + folder).length), record[field]]));
    },
  };
}

/** Opens the Keys screen, and returns the steps that the jobs consist of. */
export async function openKeys(site, query = '') {
  const { root = '' } = site;
  const page = await site.visit(`keys${query}`);
  const by = (testid) => page.getByTestId(testid);
  const having = (testid, hasText) => by(testid).filter({ hasText }).first();
  const shows = (testid, text) => having(testid, text).waitFor();
  const row = (folder) => page.locator(`[data-prefix="${root}${folder}"]`);
  return {
    ...keysOf(site),
    root,
    page,
    by,
    having,
    shows,
    row,
    choose: (buffer) => by('import-file').setInputFiles({ name: 'a.json', mimeType: 'application/json', buffer }),
    /** Chooses an action in the folder's menu. */
    async more(testid) {
      await by('folder-menu').click();
      await by(testid).click();
    },
    async select(folder) {
      await row(folder).click();
      await shows('folder-name', folder);
    },
    async confirm(counts) {
      await shows('plan-counts', counts);
      await press(by('confirm'));
      await by('dialog').waitFor({ state: 'detached' });
    },
  };
}

async function rollBack(site) {
  const { page, by, having, shows, row, confirm, write, read } = await openKeys(site);
  await write('prod/', GOOD);
  await write('prod/', { debug: 'on', pool: '99', tls: null }, 'deploy');
  await arrowTo(row('prod/'));
  await page.keyboard.press('Enter');
  await shows('folder-name', 'prod/');
  await press(by('folder-keys'), 'ArrowRight');
  await shows('folder-revision', /deploy.*3 keys changed: debug, pool, tls/);
  await shows('folder-reach', /reaches back to \d{4}-/);
  await press(having('folder-point', 'ada'));
  await press(by('folder-later'));
  await shows('changes-summary', '3 keys differ.');
  await shows('folder-difference', /pool.*by deploy.*10.*99/);
  await site.inspect?.(page, 'history');

  await press(by('folder-rollback'));
  await shows('plan-counts', '1 to add, 1 to change, 1 to delete');
  await write('prod/', { pool: '50' }, 'bob');
  await press(by('confirm'));
  await shows('plan-conflict', 'prod/pool');
  assert.deepEqual(await read('prod/'), { debug: 'on', host: 'db1', pool: '50' });
  await shows('folder-difference', /pool.*by bob/);
  await confirm('3 keys');
  assert.deepEqual(await read('prod/'), GOOD);
  await shows('changes-summary', 'The folder is the same');
}

async function undoRename(site) {
  const { root, by, having, shows, select, more, confirm, write, read } = await openKeys(site);
  await write('old/', GOOD);
  await select('old/');
  await shows('folder-key', /host.*db1.*just now by ada/);
  await more('folder-rename');
  await by('folder-target').fill(`${root}old/inner`);
  await shows('form-problem', 'contains the other');
  await by('folder-target').fill(`${root}new`);
  await press(by('folder-preview'));
  await confirm('3 to add, 3 to delete');
  await shows('folder-name', 'new/');
  assert.deepEqual([await read('old/'), await read('new/')], [{}, GOOD]);
  await having('toast', `Rename ${root}old/ to ${root}new/`).getByTestId('toast-undo').click();
  await confirm('6 keys');
  assert.deepEqual([await read('old/'), await read('new/')], [GOOD, {}]);
  await shows('folder-empty', 'no keys');
}

async function undoDeletion(site) {
  await keysOf(site).write('big/', Array.from({ length: 10_000 }, (_, at) => `value ${at}`));
  const { root, page, by, having, shows, row, confirm, list } = await openKeys(site);
  await arrowTo(row('big/'));
  await page.keyboard.press('Enter');
  await shows('folder-name', 'big/');
  await press(by('folder-menu'));
  await press(by('folder-erase'));
  await by('confirm-name').fill(`${root}big/`);
  await shows('plan-key', 'to delete');
  assert.doesNotMatch(await by('dialog').innerText(), /deleted/);
  await confirm('10,000 to delete');
  await shows('toast', '10,000 deleted.');
  assert.equal((await list('big/')).count, 0);
  await by('nav-events').click();
  await having('event-row', /Deleted.*10,000 keys/).getByRole('button').click();
  await by('event-restore').click();
  await by('confirm').click();
  await shows('toast', '10,000 added.');
  const { count, keys } = await list('big/');
  assert.deepEqual([count, keys[0].value], [10_000, 'value 0']);
  // The open row pauses the log, which lists new rows only while it is scrolled near its end.
  await having('events-pause', 'Resume').click();
  await page.locator(`[data-testid=event-row][data-revision="${keys[0].mod_revision}"]`, { hasText: /Created.*10,000 keys/ }).waitFor();
}

async function copyDifference(site) {
  const { root, page, by, having, shows, select, confirm, write, read } = await openKeys(site);
  await write('prod/', GOOD);
  await write('staging/', { cache: 'on', host: 'db1', pool: '20' });
  await select('prod/');
  await by('folder-compare').click();
  await having('compare-offer', 'staging/').click();
  await shows('compare-summary', '3 keys differ');
  assert.equal(await page.evaluate(() => new URL(location.href).searchParams.get('with')), `${root}staging/`);
  await page.getByRole('checkbox', { name: 'pool' }).check();
  await write('staging/', { host: 'db2' });
  await shows('compare-summary', '4 keys differ');
  await site.inspect?.(page, 'compare');
  await by('compare-copy').click();
  await confirm('1 key: 1 to change');
  assert.deepEqual(await read('prod/'), { ...GOOD, pool: '20' });
  await shows('compare-copy', 'Copy 0 keys');
  await by('compare-all').check();
  await shows('compare-copy', /Copy 2 keys to .* and delete 1/);
}

async function importFile(site) {
  const { root, by, shows, select, more, choose, confirm, write, read } = await openKeys(site);
  await write('in/', { extra: '1' });
  await select('in/');
  await more('folder-import');
  await choose(Buffer.from('db:\n  id: 1\n'));
  await shows('form-problem', 'not a Conclave export, a JSON object or a .env file');
  await choose(Buffer.from('\ufeff{\r\n"db": {"id": 9007199254740993, "name": "Zoë"},\r\n"no": null, "list": [1.50, "\\u0041"]}\r\n', 'utf16le'));
  await shows('import-summary', `3 keys to import, such as ${root}in/db/id. 1 null value`);
  await by('import-prune').check();
  await by('folder-preview').click();
  await shows('plan-key', 'in/db/id');
  assert.deepEqual(await read('in/'), { extra: '1' });
  await confirm('3 to add, 1 to delete');
  assert.deepEqual(await read('in/'), { 'db/id': '9007199254740993', 'db/name': 'Zoë', list: '[1.50,"A"]' });
}

async function findSpace(site) {
  const { page, by, shows, write } = await openKeys(site);
  await write('var/', { 'a/small': '1', 'logs/huge': 'x'.repeat(500_000) });
  await by('folder-space').click();
  await shows('space-folder', 'var/');
  await site.inspect?.(page, 'space');
  for (const folder of ['var/', 'var/logs/']) {
    await by('space-folder').first().getByRole('link').click();
    await shows('folder-name', folder);
  }
  await shows('space-key', /huge.*488 KiB/);
  await by('folder-keys').click();
  await shows('folder-key', /huge.*Large value, 488 KiB/);
}

export const FOLDER_JOBS = [
  ['a bad change of three keys is found and rolled back by keyboard, while somebody edits one', rollBack],
  ['a folder is renamed, and the rename is undone', undoRename],
  ['one difference is copied from staging/ to prod/', copyDifference],
  ['a file is imported after a preview', importFile],
  ['the folder that fills the memory is found', findSpace],
  ['10,000 keys are deleted as one row and restored as one row', undoDeletion],
];
