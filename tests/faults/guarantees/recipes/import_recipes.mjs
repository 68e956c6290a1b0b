// @ts-check
// Uses both JavaScript recipes as modules, on the keys and locks below `checks/`.
import assert from 'node:assert/strict';
import { lead } from '../../../../docs/examples/elect-leader.mjs';
import { follow } from '../../../../docs/examples/follow-config.mjs';

const done = new AbortController();
await lead(
  'checks/imported',
  async (_, put) => {
    const nested = lead('checks/imported', () => assert.fail('two holders'));
    await assert.rejects(nested, /surrounding lead/);
    if ((await put('checks/imported/key', 7)) === 'applied') done.abort();
  },
  { signal: done.signal },
);
for await (const { config } of follow('checks/imported/')) {
  assert.equal(config.get('checks/imported/key'), '7');
  break;
}
