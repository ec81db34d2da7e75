"""The projects around the recipes of docs/stacks/ruby.md."""

from manual import code_block, edited, printed_files
from stacks import RESET, Orm, Tool

PAGE = "stacks/ruby.md"

RAILS = {
    "bin/rails": """
        #!/usr/bin/ruby
        APP_PATH = File.expand_path("../config/application", __dir__)
        require "rails/commands"
    """,
    "config.ru": "",
    "Rakefile": """
        require_relative "config/application"
        Rails.application.load_tasks
    """,
    "config/application.rb": """
        require "rails"
        require "active_record/railtie"
        module Shop
          class Application < Rails::Application
            config.eager_load = false
            config.active_record.schema_format = :sql
          end
        end
    """,
    "config/environment.rb": """
        require_relative "application"
        Rails.application.initialize!
    """,
}

PLACE_SALES = """
    require "active_record"
    require "active_support/all"
    ActiveRecord::Base.establish_connection(ENV["DATABASE_URL"])
    class ApplicationRecord < ActiveRecord::Base
      self.abstract_class = true
    end
    require_relative "sale"

    def place(total)
      Sale.place(total, Time.utc(2040, 1, 15, 12).getlocal)
    rescue ActiveRecord::StatementInvalid, IOError
      puts "failed #{total}"
    end
    [10, 20, 30].each { |total| place(total) }
    Sale.transaction { place(40) } # The outer transaction commits.
"""


def build(project, recipe):
    failing = edited(recipe, "  sale\n", "  raise IOError if total == 40\n")
    project.write({"sale.rb": failing, "main.rb": PLACE_SALES})
    return "/usr/bin/ruby main.rb"


def on_another_connection(recipe):
    add = '.exec_query("SELECT acemq.outbox_add'
    return edited(recipe, "connection" + add, "connection_pool.checkout" + add)


def set_up(project):
    project.write(RAILS | printed_files(PAGE, "db/migrate/20260101000000_install_acemq.rb", "lib/tasks/acemq.rake"))


def migration(project, number, sql):
    return {f"db/migrate/2026010{number}000000_step{number}.rb": f"""
        class Step{number} < ActiveRecord::Migration[6.1]
          def up
            connection.execute(File.read("db/{number}.sql"))
          end
        end
    """}


ORMS = [Orm("ActiveRecord", code_block(PAGE, containing="class Sale"), on_another_connection, build)]
TOOLS = [Tool("Rails", set_up, migration, code_block(PAGE, "sh", "Deploy and roll back"), RESET,
              test_database=code_block(PAGE, "sh", "Test"), at_start=True)]
