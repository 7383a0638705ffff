// The search page. It lists the sections that contain all words of the query, or else its longest known phrase. This is
// not a module, because browsers do not load modules from a disk.
'use strict'

/** @typedef {{address: string, page: string, heading: string, text: string, listed: boolean}} Section see search.go */

/** @type {Section[]} */
const sections = window.searchIndex
const field = document.querySelector('input')

const maxResults = 50
const excerptBefore = 60 // characters before the first match
const excerptLength = 240

/**
 * score says how well a section matches. It is 0 if a word is missing.
 * @param {Section} section
 * @param {string[]} words in lower case
 * @returns {number}
 */
function score(section, words) {
  const [page, heading, text] = [section.page, section.heading, section.text].map(s => s.toLowerCase())
  /** @param {string} term */
  const weigh = term => {
    const inHeading = heading.includes(term) ? 5 + 5 * term.length / heading.length : 0
    const inPage = page.includes(term) ? 5 : 0 // a page about the term comes before a section of another page
    const occurrences = text.split(term).length - 1
    return inHeading + inPage + Math.log1p(occurrences)
  }
  const weights = words.map(weigh)
  if (weights.includes(0)) return 0
  // The words in their order count most, because people paste messages.
  return weights.reduce((sum, weight) => sum + weight) + 4 * words.length * weigh(words.join(' '))
}

/**
 * excerpt returns the part of a text around its first match, without cutting a word.
 * @param {string} text
 * @param {string[]} words
 * @returns {string}
 */
function excerpt(text, words) {
  const match = [words.join(' '), ...words].map(term => text.toLowerCase().indexOf(term)).find(at => at >= 0) ?? 0
  const start = text.lastIndexOf(' ', match - excerptBefore) + 1
  const end = text.indexOf(' ', start + excerptLength)
  return (start > 0 ? '… ' : '') + (end < 0 ? text.slice(start) : text.slice(start, end) + ' …')
}

/**
 * element makes an element. Strings become text, never HTML.
 * @param {string} tag
 * @param {...(Node | string)} children
 * @returns {HTMLElement}
 */
function element(tag, ...children) {
  const made = document.createElement(tag)
  made.append(...children)
  return made
}

/**
 * result makes an entry of the list, with the words marked in its excerpt.
 * @param {Section} section
 * @param {string[]} words
 * @returns {HTMLElement}
 */
function result({ address, page, heading, text }, words) {
  const link = element('a', heading === page ? page : page + ' › ' + heading)
  link.setAttribute('href', address)
  const anyWord = new RegExp('(' + words.map(word => word.replace(/\W/g, '\\$&')).join('|') + ')', 'i')
  const parts = excerpt(text, words).split(anyWord).map((part, i) => i % 2 ? element('mark', part) : part)
  return element('li', link, element('p', ...parts))
}

/**
 * find returns the matching sections, the best first.
 * @param {string[]} words
 * @returns {Section[]}
 */
function find(words) {
  return sections.map(section => ({ ...section, score: score(section, words) }))
    .filter(section => section.score > 0)
    .sort((a, b) => Number(b.listed) - Number(a.listed) || b.score - a.score)
}

/**
 * flagOf returns the flag for a query that begins with its environment variable, or else an empty string.
 * @param {string} query
 * @returns {string}
 */
function flagOf(query) {
  const name = query.match(/^\W*(?:ETCD|HOLDFAST)(?:CTL)?_([A-Z0-9_]+)/)?.[1]
  const flag = name && '--' + name.toLowerCase().replaceAll('_', '-')
  return flag && find([flag]).length > 0 ? flag : ''
}

/**
 * longestPhrase returns the longest run of the query's words that the manual has, as the manual spells it. Punctuation
 * does not count. A pasted message has more around it than the manual quotes, such as "etcdserver:".
 * @param {string} query in lower case
 * @returns {string} empty if only single words of a longer query occur
 */
function longestPhrase(query) {
  const words = query.match(/[a-z0-9]+/g) ?? []
  const manual = sections.filter(section => section.listed)
    .map(section => section.heading + '\n' + section.text).join('\n').toLowerCase()
  let phrase = ''
  let length = words.length > 1 ? 2 : 1
  for (let first = 0; first + length <= words.length;) {
    const match = manual.match('\\b' + words.slice(first, first + length).join('[^a-z0-9\n]{1,3}') + '\\b')
    if (match) {
      phrase = match[0]
      length++
    } else {
      first++
    }
  }
  return phrase
}

/**
 * describe says how many sections were found.
 * @param {number} count
 * @returns {string}
 */
function describe(count) {
  if (count === 0) return 'No section has all of these words.'
  if (count > maxResults) return `The first ${maxResults} of ${count} sections.`
  return count === 1 ? '1 section.' : `${count} sections.`
}

function show() {
  const query = field.value.toLowerCase()
  let words = query.match(/\S+/g)
  let found = words ? find(words) : []
  let status = words ? describe(found.length) : 'Type a word, a flag or a message.'
  const phrase = found.length === 0 && (flagOf(field.value) || longestPhrase(query))
  if (phrase) {
    words = [phrase]
    found = find(words)
    status += ` Results for "${phrase}": ${describe(found.length)}`
  }
  document.querySelector('[role=status]').textContent = status
  document.querySelector('.results').replaceChildren(...found.slice(0, maxResults).map(section => result(section, words)))
}

field.value = (new URLSearchParams(location.search).get('q') ?? '').slice(0, field.maxLength)
field.addEventListener('input', () => {
  show()
  history.replaceState(null, '', '?' + new URLSearchParams({ q: field.value })) // so that Back returns to these results
})
field.focus()
show()
