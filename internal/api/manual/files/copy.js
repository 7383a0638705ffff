// Gives each block of code a button that copies it. This is not a module, because browsers do not load modules from a
// disk.
'use strict'

const copyResultMillis = 2000

/**
 * copyBlock copies a block without its last line break, so that a shell does not run a pasted command at once.
 * @param {HTMLPreElement} block
 * @returns {Promise<boolean>} false if the browser has refused; the block is then selected
 */
async function copyBlock(block) {
  try {
    await navigator.clipboard.writeText(block.textContent.trimEnd())
    return true
  } catch {
    // A page that another machine serves without TLS has no navigator.clipboard.
    getSelection().selectAllChildren(block)
    return document.execCommand('copy')
  }
}

for (const block of document.querySelectorAll('pre')) {
  const button = document.createElement('button')
  button.textContent = 'Copy'
  button.setAttribute('aria-live', 'polite')
  button.onclick = async () => {
    button.textContent = await copyBlock(block) ? 'Copied' : 'Press Ctrl-C'
    setTimeout(() => button.textContent = 'Copy', copyResultMillis)
  }
  const frame = document.createElement('div')
  frame.className = 'copyable'
  block.replaceWith(frame)
  frame.append(block, button)
}
