"""What `load`, `dump` and `restore` need beside `kvctl.transfer`.

* `input_options`: the options of `load` that describe its input.
* `outcome`: prints what became of the records.
* `moving`: loads another store, which has one value for each key. `comparison` reads back what was
  sent there.
"""
