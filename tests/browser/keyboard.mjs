// Works a page with the keyboard alone: a control that the Tab key does not reach fails the test.

/** More stops than any screen has. */
const MOST_STOPS = 300;

/** Runs in the page: whether the description of the focused control says that Esc comes before Tab. */
function asksForEscape() {
  const ids = document.activeElement?.getAttribute('aria-describedby')?.split(' ') ?? [];
  return ids.some((id) => document.getElementById(id)?.textContent?.includes('Esc and then Tab'));
}

/** Presses Tab until a control has the focus. An editor in which Tab indents is left as its hint says. */
export async function tabTo(control) {
  await control.waitFor();
  let key = 'Tab';
  for (let stop = 0; stop < MOST_STOPS; stop += 1) {
    const where = await control.evaluateAll(([element]) => {
      if (!element) return 'absent';
      if (element === document.activeElement) return 'here';
      return document.activeElement.compareDocumentPosition(element) & Node.DOCUMENT_POSITION_PRECEDING ? 'above' : 'below';
    });
    if (where === 'here') return;
    // A long list draws only the rows near the focus, so a row may be absent until the focus comes near.
    if (where !== 'absent') key = where === 'above' ? 'Shift+Tab' : 'Tab';
    if (await control.page().evaluate(asksForEscape)) await control.page().keyboard.press('Escape');
    await control.page().keyboard.press(key);
  }
  throw new Error(`Tab does not reach ${control}`);
}

/** Enters a list with Tab, and goes down to a row with the arrow key. */
export async function arrowTo(row) {
  const page = row.page();
  const last = Number(await row.getAttribute('aria-rowindex'));
  await tabTo(page.locator('[role=row][tabindex="0"]'));
  for (let index = 1; index <= last; index += 1) {
    await page.keyboard.press(index === 1 ? 'Home' : 'ArrowDown');
    await page.locator(`[aria-rowindex="${index}"]:focus`).waitFor();
  }
}

/** Activates a control once it is enabled. */
export async function press(control, key = 'Enter') {
  await control.and(control.page().locator(':not(:disabled)')).waitFor();
  await tabTo(control);
  await control.page().keyboard.press(key);
}

/** Replaces the text of a field. */
export async function type(field, text) {
  await tabTo(field);
  await field.page().keyboard.press('ControlOrMeta+a');
  await field.page().keyboard.type(text);
}
