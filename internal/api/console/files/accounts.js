// The dialogs that change users and roles. Each change is a call of the Auth API as the session's user.
import { el } from './dom.js'
import * as api from './api.js'
import { ask, textField } from './form.js'
import { account, bytesOf, end, name, range, raw } from './text.js'

/** @typedef {{permType?: string, key?: string, range_end?: string}} Permission as the API has it */
/** @typedef {() => unknown} Done */

/** @param {string} text a user or a role */
const named = text => el('strong', {}, account(text))

/** @param {string} user */
const isMe = user => user === api.session.user

/** @type {(title: string, input: HTMLElement) => HTMLElement} */
const labelled = (title, input) => el('label', {}, title, input)

/** @type {(input: HTMLElement, ...title: unknown[]) => HTMLElement} */
const checkbox = (input, ...title) => el('label', { class: 'check' }, input, title)

/**
 * lockOut is the question before users take away their own access. The form cannot be sent until it is answered.
 * @param {string} consequence
 * @returns {HTMLFieldSetElement}
 */
const lockOut = consequence => el('fieldset', { class: 'warning', role: 'alert' }, el('p', {}, consequence),
  checkbox(el('input', { type: 'checkbox', required: true }), 'Yes, lock me out'))

/** @type {(part: HTMLFieldSetElement, on: boolean) => void} offer shows a part of a form, or takes it out of the form. */
const offer = (part, on) => { part.hidden = part.disabled = !on }

const maxPasswordBytes = 72 // bcrypt takes no more

/** passwordFields asks for a new password twice. */
function passwordFields() {
  const [first, second] = ['password', 'repeated'].map(field => el('input', { type: 'password', name: field, autocomplete: 'new-password', required: true }))
  return {
    element: el('fieldset', {}, labelled('Password', first), labelled('Repeat the password', second)),
    value() {
      if (first.value !== second.value) throw new Error('The two passwords differ.')
      const bytes = raw(first.value).length
      if (bytes > maxPasswordBytes) throw new Error(`A password can have at most ${maxPasswordBytes} bytes, and this one has ${bytes}.`)
      return first.value
    },
  }
}

/**
 * roleBoxes lets one choose the roles of a user.
 * @param {string[]} all
 * @param {string[]} granted
 */
function roleBoxes(all, granted) {
  const has = new Set(granted)
  const boxes = new Map([...new Set([...all, ...granted, 'root'])].map(role => [role, el('input', { type: 'checkbox', checked: has.has(role) })]))
  return {
    root: boxes.get('root'),
    element: el('fieldset', { class: 'choices' }, el('legend', {}, 'Roles'), [...boxes].map(([role, box]) => checkbox(box, account(role)))),
    /**
     * apply makes the calls that are still missing, so it can be repeated after an error. The role root goes last, because the others need it.
     * @param {string} user
     */
    async apply(user) {
      for (const [role, box] of [...boxes].sort(([a], [b]) => Number(a === 'root') - Number(b === 'root'))) {
        if (box.checked === has.has(role)) continue
        await (box.checked ? api.call('auth/user/grant', { user, role }) : api.call('auth/user/revoke', { name: user, role }))
        if (!has.delete(role)) has.add(role)
      }
    },
  }
}

/** @type {(roles: string[], done: Done) => void} */
export function addUser(roles, done) {
  const user = textField({ name: 'name', required: true, autocomplete: 'username' })
  const password = passwordFields()
  const none = el('input', { type: 'checkbox', onchange: () => offer(password.element, !none.checked) })
  const boxes = roleBoxes(roles, [])
  const login = el('fieldset', {}, labelled('Name', user), checkbox(none, 'No password: the user has a client certificate'), password.element)
  ask('Add a user', { body: [login, boxes.element], label: 'Add user', done, async go() {
    if (!login.disabled) await api.call('auth/user/add', none.checked ? { name: user.value, options: { no_password: true } } : { name: user.value, password: password.value() })
    login.disabled = true // the user exists, even if a role fails
    await boxes.apply(user.value).catch(error => {
      done()
      throw new Error('The user was added, but not all roles were granted. ' + error.message)
    })
  } })
}

/** @type {(user: string, done: Done) => Promise<void>} editRoles reads the roles anew, because the list on the page may be some seconds old. */
export async function editRoles(user, done) {
  const [{ roles: granted = [] }, { roles = [] }] = await Promise.all([api.call('auth/user/get', { name: user }), api.call('auth/role/list')])
  const boxes = roleBoxes(roles, granted)
  const question = lockOut('You are removing the role root from yourself. You can then no longer manage users, roles or members, and cannot undo this.')
  offer(question, false)
  boxes.root.onchange = () => offer(question, isMe(user) && granted.includes('root') && !boxes.root.checked)
  boxes.root.disabled = user === 'root' && Boolean(api.session.user) // the cluster refuses it
  ask('Change roles', { body: [el('p', {}, 'User ', named(user)), boxes.element, question], label: 'Save roles', done,
    go: () => boxes.apply(user).catch(error => {
      done() // the earlier changes were made
      throw error
    }) })
}

/** @type {(user: string, done: Done) => void} */
export function changePassword(user, done) {
  const password = passwordFields()
  ask('Change password', {
    // The hidden field keeps password managers from storing this password as that of the signed-in user.
    body: [el('p', {}, 'User ', named(user)), el('input', { hidden: true, autocomplete: 'username', value: user }), password.element, isMe(user) && api.session.signed
      ? el('p', { class: 'warning' }, 'This is your own password. Your session ends, and you sign in again with the new one.')
      : el('p', { class: 'dim' }, 'The user’s tokens and sessions end. Clients that still use the old password fail.')],
    label: 'Change password', done, go: () => api.call('auth/user/changepw', { name: user, password: password.value() }),
  })
}

/** @type {(user: string, done: Done) => void} */
export const deleteUser = (user, done) => ask('Delete this user?', {
  body: [el('p', {}, 'Clients that connect as ', named(user), ' lose access at once.'), isMe(user) ? lockOut('You are signed in as this user. Your session ends, and you cannot sign in again.') : null],
  label: 'Delete user', danger: true, done, go: () => api.call('auth/user/delete', { name: user }),
})

/** @param {Done} done */
export function addRole(done) {
  const role = textField({ name: 'name', required: true })
  ask('Add a role', { body: labelled('Name', role), label: 'Add role', done, go: () => api.call('auth/role/add', { name: role.value }) })
}

/** @type {(role: string, done: Done) => void} */
export const deleteRole = (role, done) => ask('Delete this role?', {
  body: el('p', {}, 'All users with the role ', named(role), ' lose its permissions at once.'),
  label: 'Delete role', danger: true, done, go: () => api.call('auth/role/delete', { role }),
})

/** @type {Record<string, string>} */
const accessTypes = { READ: 'Read', WRITE: 'Write', READWRITE: 'Read and write' }

/**
 * describe says what a permission allows.
 * @param {Permission} permission
 */
export function describe({ permType = 'READ', key = '', range_end: rangeEnd = '' }) {
  const [from, to] = [atob(key), atob(rangeEnd)]
  const keys = !to ? ['key ', name(from)]
    : to === '\0' && (from === '' || from === '\0') ? 'all keys'
      : to === end(from) ? ['prefix ', name(from)]
        : to === '\0' ? ['all keys from ', name(from)] : ['keys from ', name(from), ' up to, but not including, ', name(to)]
  return [el('span', { class: 'tag' }, accessTypes[permType]), ' ', keys]
}

/** @type {(role: string, done: Done) => void} */
export function grant(role, done) {
  /** @param {Record<string, string>} options */
  const select = options => Object.entries(options).map(([value, title]) => el('option', { value }, title))
  const access = el('select', { name: 'access' }, select(accessTypes))
  const scope = el('select', { name: 'scope' }, select({ prefix: 'All keys with a prefix', key: 'One key', range: 'A range of keys', all: 'All keys' }))
  const [key, last] = ['key', 'end'].map(field => textField({ name: field, required: true, class: 'mono' }))
  const title = el('span', {})
  const [keyPart, endPart] = [el('label', {}, title, key), labelled('Range end, not included', last)].map(field => el('fieldset', {}, field))
  scope.onchange = () => {
    title.textContent = { prefix: 'Prefix', range: 'First key' }[String(scope.value)] ?? 'Key'
    offer(keyPart, scope.value !== 'all')
    offer(endPart, scope.value === 'range')
  }
  scope.onchange()
  ask('Grant a permission', {
    body: [el('p', {}, 'Role ', named(role)), labelled('Access', access), labelled('Keys', scope), keyPart, endPart,
      el('p', { class: 'dim' }, 'If the role has a permission for exactly these keys, this one replaces it.')],
    label: 'Grant', done, async go() {
      const [from, to] = [bytesOf(key.value), bytesOf(last.value)]
      if (scope.value === 'range' && to <= from) throw new Error('The range end must sort after the first key.')
      const keys = { prefix: range(from), key: { key: btoa(from) }, range: { key: btoa(from), range_end: btoa(to) }, all: range('') }[String(scope.value)]
      await api.call('auth/role/grant', { name: role, perm: { permType: access.value, ...keys } })
    },
  })
}

/** @type {(role: string, permission: Permission, done: Done) => void} */
export const revoke = (role, permission, done) => ask('Revoke this permission?', {
  body: [el('p', {}, describe(permission)), el('p', {}, 'All users with the role ', named(role), ' lose it at once.')],
  label: 'Revoke', danger: true, done, go: () => api.call('auth/role/revoke', { role, key: permission.key, range_end: permission.range_end }),
})
