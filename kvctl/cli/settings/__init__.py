"""The parts of `kvctl config`.

* `dialects`: how each engine's settings are named, displayed and changed.
* `names`: the built-in engine's setting names, and the arguments that assign them.
* `editor`: the round trip through the user's editor.
* `hypothetical`: the configuration that `config explain` describes.
"""
