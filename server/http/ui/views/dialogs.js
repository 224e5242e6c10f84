// Forms, and the dialogs that contain them.

import {HttpError} from '../lib/api.js';
import {make} from '../lib/dom.js';
import {sentence} from './parts.js';

const kRowsMax = 12; // of a text area; it scrolls if it has more lines

export function labeled(label, control, hint) {
  return make(
    'label',
    {class: 'form-field'},
    make('span', {}, label),
    control,
    hint && make('small', {}, hint),
  );
}

// `attributes` are those of the input, and `hint`. An input would join the lines of its value, so
// a value with several lines gets a text area, as does a field with `rows`.
export function textField(name, label, {hint, value, ...attributes} = {}) {
  const common = {name, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false'};
  const lines = String(value).split('\n').length;
  const rows = Math.min(kRowsMax, Math.max(lines, attributes.rows ?? 1));
  const control =
    rows > 1
      ? make('textarea', {...common, ...attributes, rows}, value)
      : make('input', {...common, ...attributes, value});
  return labeled(label, control, hint);
}

// `options` maps values to labels.
export function selectField(name, label, options, {value, hint} = {}) {
  const option = ([key, text]) =>
    make('option', {value: key, selected: key === value ? '' : null}, text);
  return labeled(label, make('select', {name}, Object.entries(options).map(option)), hint);
}

export function checkField(name, label, {value, isChecked, hint} = {}) {
  return make(
    'label',
    {class: 'check'},
    make('input', {type: 'checkbox', name, value, checked: isChecked ? '' : null}),
    make('span', {}, label, hint && make('small', {}, hint)),
  );
}

export const fieldRow = (...fields) => make('div', {class: 'field-row'}, fields);

// Returns the trimmed values of a form by name.
export const formValues = form =>
  Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, value.trim()]));

// Returns those of `values` that differ from `before`, so that a form does not undo the changes
// that another user has made meanwhile.
export const changedMembers = (before, values) =>
  Object.fromEntries(
    Object.entries(values).filter(
      ([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]),
    ),
  );

// Calls `run` with the values when the form is submitted, and shows its errors in the form.
export function handleSubmit(form, run) {
  form.addEventListener('submit', async event => {
    event.preventDefault();
    const [submit, error] = [
      form.querySelector('[type=submit]'),
      form.querySelector('.form-error'),
    ];
    if (submit.ariaBusy) return;
    submit.ariaBusy = 'true';
    error.textContent = '';
    try {
      await run(formValues(form));
    } catch (failure) {
      error.textContent = failure.status
        ? sentence(failure.message)
        : 'The connection was lost, so the outcome is unknown. Check it before you try again.';
    }
    submit.ariaBusy = null;
  });
}

export function openDialog(title, ...content) {
  const dialog = make(
    'dialog',
    {class: 'form-dialog', 'aria-label': title},
    make('h2', {}, title),
    content,
  );
  dialog.addEventListener('close', () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

// Opens a dialog with a form, and returns the form. The dialog stays open until `run` succeeds.
export function ask({title, text, fields, submit, isDangerous, run}) {
  const form = make(
    'form',
    {},
    text && make('p', {}, text),
    fields,
    make('p', {class: 'form-error', role: 'alert'}),
    make(
      'div',
      {class: 'buttons'},
      make('button', {type: 'button', class: 'framed', onclick: () => dialog.close()}, 'Cancel'),
      make('button', {type: 'submit', class: isDangerous ? 'primary danger' : 'primary'}, submit),
    ),
  );
  const dialog = openDialog(title, form);
  addEventListener('hashchange', () => dialog.close(), {once: true});
  handleSubmit(form, async values => {
    await run(values);
    dialog.close();
  });
  return form;
}

// Asks the user to type the name of what is going to be lost.
export function askToDelete({title, text, name, submit = 'Delete', run}) {
  ask({
    title,
    text,
    submit,
    isDangerous: true,
    fields: textField('name', ['Type ', make('b', {}, name), ' to confirm'], {required: ''}),
    run(values) {
      if (values.name !== name.trim()) throw new HttpError(400, 'the name does not match');
      return run();
    },
  });
}
